"""The history of one key: its changes, and the value that each change wrote."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from pyetcd.pb.kv_pb2 import Event, KeyValue

from ..archive import Archive
from ..change_files import iter_changes
from ..errors import NotRestorable
from .index import DELETED, Index, Step

PAGE = 50
KeyAt = Callable[[Path, int, bytes], KeyValue | None]
"""A function that reads from a snapshot file what a revision wrote to a key. It returns None if the file lacks it."""

VERSIONS = """
SELECT changes.revision, changes.size, steps.* FROM changes JOIN steps USING (step)
WHERE key = (SELECT id FROM keys WHERE key = :key) AND step <= :step ORDER BY step DESC LIMIT :limit
"""


class Version(NamedTuple):
    """One version of a key, which is current from the indexed revision ``step`` onward.

    ``revision`` wrote the value, and can be older than the step after a gap.
    """

    revision: int
    size: int
    step: Step

    @property
    def is_deleted(self) -> bool:
        return self.size == DELETED


def versions(index: Index, key: bytes, step: int, limit: int = PAGE) -> list[Version]:
    """Return the changes to a key up to a position (step) in the index, newest first."""
    found = index.query(VERSIONS, {"key": key, "step": step, "limit": limit})
    return [Version(revision, size, Step(*rest)) for revision, size, *rest in found]


def read_value(archive: Archive, key: bytes, version: Version, key_at: KeyAt) -> KeyValue:
    """Read a value from the archive.

    Raises NotRestorable if retention has deleted the value, and also CorruptArchive, ArchiveFileMissing or OSError.
    """
    history, revision = version.step.history, version.revision
    for changes in archive.timeline.changes:
        if changes.history == history and changes.first <= revision <= changes.last:
            for path, block in archive.blocks(changes):
                if block.first <= revision <= block.last:
                    return _last_put(key, dict(iter_changes(block, path))[revision])
    for base in archive.timeline.bases:
        if base.history == history and base.revision >= revision:
            with archive.storage.opened(base.name) as snapshot:
                if found := key_at(snapshot, revision, key):
                    return found
    raise NotRestorable("this value is no longer in the archive, because it is older than the retention period")


def _last_put(key: bytes, events: list[Event]) -> KeyValue:
    return next(each.kv for each in reversed(events) if each.kv.key == key and each.type == Event.PUT)
