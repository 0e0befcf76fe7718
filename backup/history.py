"""List all archived changes to selected keys, including deleted keys and revisions that the source has compacted."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.pb.kv_pb2 import Event, KeyValue

from .archive import Archive
from .change_files import iter_changes
from .file_names import BaseSnapshot

Rows = Callable[[Path], Iterable[tuple[bool, KeyValue]]]
"""A function that reads the changes in a snapshot file, each as a deletion flag and a key-value pair."""


class KeyChange(NamedTuple):
    """A change to a key. ``moment`` is the time of the change, or 0 if it happened before the archive began."""

    history: int
    revision: int
    moment: int
    is_delete: bool
    kv: KeyValue


def read_key_history(archive: Archive, wanted: Callable[[bytes], bool], rows: Rows) -> Iterator[KeyChange]:
    """Yield all changes to the selected keys, oldest first. Raises CorruptArchive, ArchiveFileMissing or OSError."""
    for history in sorted({base.history for base in archive.timeline.bases}):
        found = list(_read_change_files(archive, history, wanted))
        known = {(each.revision, each.kv.key) for each in found}
        older = (each for base in archive.timeline.origins(history) for each in _read_base(archive, base, wanted, rows))
        found += [each for each in older if (each.revision, each.kv.key) not in known]
        yield from sorted(found, key=lambda each: each.revision)


def _read_base(
    archive: Archive, base: BaseSnapshot, wanted: Callable[[bytes], bool], rows: Rows
) -> Iterator[KeyChange]:
    with archive.storage.opened(base.name) as path:
        for is_delete, kv in rows(path):
            if wanted(kv.key):
                yield KeyChange(base.history, kv.mod_revision, 0, is_delete, kv)


def _read_change_files(archive: Archive, history: int, wanted: Callable[[bytes], bool]) -> Iterator[KeyChange]:
    known = 0  # files may overlap
    for changes in archive.timeline.changes:
        if changes.history == history:
            for path, block in archive.blocks(changes):
                yield from (each for each in _read_block(history, path, block, wanted) if each.revision > known)
                known = max(known, block.last)


def _read_block(history: int, path: str, block: ArchiveBlock, wanted: Callable[[bytes], bool]) -> Iterator[KeyChange]:
    for revision, timestamp, events in timestamped_changes(block, path):
        for event in events:
            if wanted(event.kv.key):
                yield KeyChange(history, revision, timestamp, event.type == Event.DELETE, event.kv)


def timestamped_changes(block: ArchiveBlock, path: str) -> Iterator[tuple[int, int, list[Event]]]:
    """Yield each revision of a block with its events and the time at which the backup received it.

    Raises CorruptArchive.
    """
    arrived = 0  # index of the arrival that contains the current revision
    for revision, events in iter_changes(block, path):
        while block.arrived_revisions[arrived] < revision:
            arrived += 1
        yield revision, block.arrived_at[arrived], events
