"""Reads every file of an archive, and compares restored revisions with the hashes that the cluster reported."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from typing import NamedTuple

from pyetcd.backup.archive import Archive
from pyetcd.backup.change_files import iter_changes
from pyetcd.backup.errors import CorruptArchive, NotRestorable
from pyetcd.backup.restore_point import open_restore_point
from pyetcd.cli.backup.check.findings import Findings
from pyetcd.cli.backup.restore_point import to_server_state
from pyetcd.pb.backup_pb2 import SourceHash
from pyetcd.server.restored_member import in_memory
from pyetcd.state.mvcc.store import Store
from pyetcd.storage.bbolt.reader import BrokenFile
from pyetcd.storage.bbolt.snapshot_file import check_digest, read_status

MAX_HASHES = 5
"""The maximum number of hashes to compare, spread over the archive. Each comparison restores a database in memory."""


class RecordedHash(NamedTuple):
    """A hash that the cluster reported during the backup, and the archive timeline (revision history) to which the
    hashed revision belongs.
    """

    history: int
    answer: SourceHash


def check_archive(archive: Archive, findings: Findings) -> None:
    """Check the snapshots, change files and hashes, and report to ``findings``.

    Raises ArchiveFileMissing or OSError.
    """
    hashes: list[RecordedHash] = []
    timeline = archive.timeline
    findings.report_step(f"{len(timeline.bases)} snapshots", _check_snapshots(archive))
    findings.report_step(f"{len(timeline.changes)} change files", _check_change_files(archive, hashes.append))
    if not findings.problems:
        _compare(archive, [each for each in hashes if is_comparable(archive, each.answer, each.history)], findings)
    for gap in timeline.gaps():
        findings.print_result("gap", gap.cause)


def is_comparable(archive: Archive, answer: SourceHash, history: int = 0) -> bool:
    """Return whether the archive has all revisions that the hash covers, so that a restore can reproduce the hash."""
    try:
        return archive.timeline.plan_restore(answer.revision, history).base.compacted <= answer.compacted
    except NotRestorable:
        return False


def _compare(archive: Archive, hashes: list[RecordedHash], findings: Findings) -> None:
    if not hashes:
        findings.print_result(
            "-", "skipped the hash comparison: the archive does not contain a hash from the cluster yet"
        )
        return
    chosen = hashes[:: -len(hashes) // MAX_HASHES]  # Evenly spaced, starting with the newest hash.
    findings.report_step(
        f"{len(chosen)} restored revisions match the hashes that the cluster reported", _check_hashes(archive, chosen)
    )


def _check_snapshots(archive: Archive) -> Iterator[str]:
    for base in archive.timeline.bases:
        try:
            with archive.storage.opened(base.name) as path:
                check_digest(str(path))
                read_status(str(path))
        except (BrokenFile, CorruptArchive) as damage:
            yield str(damage)


def _check_change_files(archive: Archive, on_hash: Callable[[RecordedHash], object]) -> Iterator[str]:
    """Read all change files and yield their errors. Call ``on_hash`` for each hash that they contain."""
    for changes in archive.timeline.changes:
        try:
            for path, block in archive.blocks(changes):
                for answer in block.hashes:
                    on_hash(RecordedHash(changes.history, answer))
                for _ in iter_changes(block, path):
                    pass
        except CorruptArchive as damage:
            yield str(damage)


def _check_hashes(archive: Archive, hashes: list[RecordedHash]) -> Iterator[str]:
    """Restore the revision of each recorded hash, compacted as the source cluster was.

    Yield a message for each error or hash mismatch.
    """
    for history, answer in hashes:
        try:
            restored = restored_hash(archive, answer, history)
        except (CorruptArchive, BrokenFile) as problem:
            yield f"cannot restore revision {answer.revision}: {problem}"
            continue
        if restored != answer.hash:
            yield (
                f"hash mismatch at revision {answer.revision}: "
                f"the restored data has hash {restored}, but the cluster reported {answer.hash}"
            )


def restored_hash(archive: Archive, answer: SourceHash, history: int = 0) -> int:
    """Restore the revision of the cluster's hash response ``answer``, and return the HashKV value of the restored data.

    Raises BackupError, BrokenFile or OSError.
    """
    with open_restore_point(archive, archive.timeline.plan_restore(answer.revision, history)) as found:
        store = Store(in_memory(to_server_state(dataclasses.replace(found, compacted=answer.compacted))))
    store.load()
    return store.hash_kv(answer.revision).hash
