"""``pyetcd backup check``: proves that an archive can be restored, and that it gives back what the cluster had."""

from __future__ import annotations

import argparse
import dataclasses
from collections.abc import Callable, Iterator
from typing import NamedTuple

from pyetcd.backup.archive import Archive, with_archive
from pyetcd.backup.blocks import changes_of
from pyetcd.backup.errors import BackupError, DamagedArchive
from pyetcd.backup.past import past
from pyetcd.cli.backup.archive import storage_of
from pyetcd.cli.backup.moment import state_of
from pyetcd.pb.backup_pb2 import SourceHash
from pyetcd.server.past_member import in_memory
from pyetcd.state.mvcc.store import Store
from pyetcd.storage.bbolt.reader import BrokenFile
from pyetcd.storage.bbolt.snapshot_file import check_digest, read_status

WHOLE, DAMAGED = 0, 1
COMPARED = 5
"""So many hashes at most, from the first to the last: for each a whole state is restored in memory."""


class Given(NamedTuple):
    """A hash that the cluster gave, and the history its revision belongs to."""

    history: int
    answer: SourceHash


def check(given: argparse.Namespace) -> int:
    """Print what is proven, part by part; the status is 1 when something is damaged or not as it was.

    Raises ForeignArchive, DamagedArchive, OSError.
    """
    problems = with_archive(storage_of(given), _check)
    print("NOT whole" if problems else "whole")
    return DAMAGED if problems else WHOLE


def _check(archive: Archive) -> int:
    """Return the number of problems.  Raises FileGone, OSError."""
    hashes: list[Given] = []
    timeline = archive.timeline
    problems = _told(f"{len(timeline.bases)} snapshots", _snapshots(archive))
    problems += _told(f"{len(timeline.changes)} files of changes", _changes(archive, hashes.append))
    if problems == 0:
        problems = _compare(archive, hashes[:: max(1, -(-len(hashes) // COMPARED))])
    for gap in timeline.gaps():
        print(f"gap     {gap.cause}")
    return problems


def _compare(archive: Archive, hashes: list[Given]) -> int:
    """Hold restored states against the cluster's hashes; return the number of problems."""
    if not hashes:
        print("-       no hash of the cluster is in the archive yet, with which a restored state could be compared")
        return 0
    return _told(f"{len(hashes)} restored states have the hashes that the cluster gave", _states(archive, hashes))


def _told(part: str, problems: Iterator[str]) -> int:
    """Print how a part is, and every problem; returns how many there are."""
    found = 0
    for problem in problems:
        print(f"FAILED  {problem}", flush=True)
        found += 1
    if not found:
        print(f"ok      {part}", flush=True)
    return found


def _snapshots(archive: Archive) -> Iterator[str]:
    for base in archive.timeline.bases:
        with archive.storage.opened(base.name) as path:
            try:
                check_digest(str(path))
                read_status(str(path))
            except BrokenFile as damage:
                yield str(damage)


def _changes(archive: Archive, note: Callable[[Given], object]) -> Iterator[str]:
    """Read all changes, and note the hashes among them."""
    for changes in archive.timeline.changes:
        try:
            for path, block in archive.blocks(changes):
                for answer in block.hashes:
                    note(Given(changes.history, answer))
                for _ in changes_of(block, path):
                    pass
        except DamagedArchive as damage:
            yield str(damage)


def _states(archive: Archive, hashes: list[Given]) -> Iterator[str]:
    """Restore each state as far compacted as the source was, and compare."""
    for history, answer in hashes:
        try:
            restored = hash_of(archive, answer, history)
        except (BackupError, BrokenFile) as problem:
            yield f"revision {answer.revision} cannot be restored: {problem}"
            continue
        if restored != answer.hash:
            yield f"revision {answer.revision} has the hash {restored}, and had {answer.hash} in the cluster"


def hash_of(archive: Archive, answer: SourceHash, history: int = 0) -> int:
    """Return HashKV of a restored state.  Raises BackupError, BrokenFile, OSError."""
    with past(archive, archive.timeline.way_to(answer.revision, history)) as found:
        store = Store(in_memory(state_of(dataclasses.replace(found, compacted=answer.compacted))))
    store.load()
    return store.hash_kv(answer.revision).hash
