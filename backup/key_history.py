"""Lists the history of selected keys from a backup archive.

The history includes deleted keys. It also includes revisions that are already compacted in the backed-up cluster.
"""

from __future__ import annotations

import sys
from collections.abc import Container, Iterable, Iterator
from typing import NamedTuple

from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.pb.kv_pb2 import Event, KeyValue

from .archive import Archive
from .change_file_format import timestamped_changes
from .change_file_order import Segment, list_segments
from .file_names import BaseSnapshot, ChangeFile
from .key_index import DELETED, KeyIndex, KeySelector, RowReader, read_index

FOREVER = sys.maxsize


class KeyChange(NamedTuple):
    """An archived change to a key.

    ``timestamp`` is the time of the change. It is 0 if the change was found only in a snapshot, which records no times.
    """

    timeline: int
    revision: int
    timestamp: int
    is_delete: bool
    kv: KeyValue


class HistoryQuery(NamedTuple):
    """A query that selects archived changes by key, by time and by type."""

    keys: KeySelector = KeySelector()
    since: int = 0
    until: int = FOREVER
    only_deletions: bool = False


class HistoryReader:
    """Reads the changes that match a HistoryQuery from a backup archive.

    Files outside the query's time range are not read. If a file has an index, only the matching blocks are read. The
    methods can raise CorruptArchive, ArchiveFileMissing or OSError.
    """

    def __init__(self, archive: Archive, read_rows: RowReader) -> None:
        self._archive = archive
        self._read_rows = read_rows
        self._segments = list_segments(archive.catalog)

    def changes(self, query: HistoryQuery) -> Iterator[KeyChange]:
        """Yield the selected changes, oldest first."""
        for segment in self._in_time_range(query):
            for change in self._read(segment, query):
                if not change.timestamp or query.since <= change.timestamp <= query.until:
                    yield change

    def previous(self, change: KeyChange) -> KeyChange | None:
        """Return the preceding change to the same key, or None if the archive does not have that change."""
        query = HistoryQuery(KeySelector(change.kv.key, is_prefix=False))
        for segment in reversed(self._segments):
            if segment.file.timeline == change.timeline and segment.first < change.revision:
                earlier = segment._replace(last=min(segment.last, change.revision - 1))
                found = None
                for found in self._read(earlier, query):  # noqa: B007  Only the last change is needed.
                    pass
                if found:
                    return found
        return None

    def changes_to(self, keys: Container[bytes], segment: Segment) -> Iterator[KeyChange]:
        """Yield the changes to any of ``keys`` in one segment, oldest first."""
        file, first, last = segment
        index = read_index(self._archive, file)
        entries = zip(index.keys(), index.revisions, strict=True) if index else ()
        revisions = [revision for key, revision in entries if key in keys and first <= revision <= last]
        for change in self._read_file(file, index, revisions, KeySelector()):
            if change.kv.key in keys and first <= change.revision <= last:
                yield change

    def _in_time_range(self, query: HistoryQuery) -> list[Segment]:
        """Return the parts of the archive that can contain changes from the query's time range, oldest first.

        Each part is a Segment, which is a range of revisions in one file.
        """
        chosen: list[Segment] = []
        timeline, is_too_old = 0, False
        for segment in reversed(self._segments):
            file = segment.file
            if file.timeline != timeline:
                timeline, is_too_old = file.timeline, False
            if isinstance(file, BaseSnapshot):  # The changes happened at unknown times before the snapshot.
                is_too_late = file.timestamp > query.until and segment is not self._segments[0]
                if not is_too_late and query.since <= (0 if segment.first == 1 else file.timestamp):
                    chosen.append(segment)
            elif not is_too_old and file.since <= query.until:
                # ``file.until`` is the time of the last poll, and changes can arrive after that poll. If this file
                # is too old, the loop skips the earlier change files of this timeline without reading them.
                is_too_old = file.until < query.since and self._last_arrival(file) < query.since
                if not is_too_old:
                    chosen.append(segment)
        return chosen[::-1]

    def _last_arrival(self, file: ChangeFile) -> int:
        if index := read_index(self._archive, file):
            return index.timestamps[-1]
        return max(timestamp for _, block in self._archive.read_blocks(file) for timestamp in block.arrived_at)

    def _read(self, segment: Segment, query: HistoryQuery) -> Iterator[KeyChange]:
        file, index = segment.file, read_index(self._archive, segment.file)
        revisions = _matching_revisions(index, segment, query) if index else []
        for change in self._read_file(file, index, revisions, query.keys):
            is_selected = query.keys.matches(change.kv.key) and (change.is_delete or not query.only_deletions)
            if is_selected and segment.first <= change.revision <= segment.last:
                yield change

    def _read_file(
        self, file: BaseSnapshot | ChangeFile, index: KeyIndex | None, revisions: list[int], keys: KeySelector
    ) -> Iterable[KeyChange]:
        if index and not revisions:
            return ()
        if isinstance(file, BaseSnapshot):
            return self._read_snapshot(file)
        if index:
            return self._read_blocks(file, index.read_blocks(self._archive, revisions), keys)
        return self._read_blocks(file, (block for _, block in self._archive.read_blocks(file)), keys)

    def _read_snapshot(self, base: BaseSnapshot) -> Iterator[KeyChange]:
        with self._archive.open_snapshot(base) as path:
            for is_delete, kv in self._read_rows(path):
                yield KeyChange(base.timeline, kv.mod_revision, 0, is_delete, kv)

    def _read_blocks(self, file: ChangeFile, blocks: Iterable[ArchiveBlock], keys: KeySelector) -> Iterator[KeyChange]:
        path, known = self._archive.path_of(file.name), 0  # The blocks of a merged file can overlap.
        for block in blocks:
            if keys.key in block.changes:
                for revision, timestamp, events in timestamped_changes(block, path):
                    for event in events if revision > known else ():
                        if keys.matches(event.kv.key):
                            yield KeyChange(file.timeline, revision, timestamp, event.type == Event.DELETE, event.kv)
            known = max(known, block.last)


def _matching_revisions(index: KeyIndex, segment: Segment, query: HistoryQuery) -> list[int]:
    if not (positions := index.find(query.keys)):
        return []
    revisions, timestamps, sizes = index.revisions, index.timestamps, index.sizes
    return [
        revisions[at]
        for at in positions
        if segment.first <= revisions[at] <= segment.last
        and (not timestamps[at] or query.since <= timestamps[at] <= query.until)
        and (sizes[at] == DELETED or not query.only_deletions)
    ]
