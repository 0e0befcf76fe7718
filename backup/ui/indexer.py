"""Build the index from an archive, oldest changes first, and keep it updated as the archive grows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice

from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import Supervised

from ..archive import Archive
from ..file_names import BaseSnapshot, ChangeFile
from ..history import Rows, timestamped_changes
from ..storage.storage import Storage
from ..timeline import Timeline
from .index import Change, Index, Step

POLL_SECONDS = 2.0
WORK = "indexing the archive"
BATCH_SIZE = 1000  # number of a snapshot's revisions that are added in one batch
Row = tuple[bool, KeyValue]
"""A change in a snapshot file, as a deletion flag and a key-value pair."""


class Indexer:
    """Indexes the archive on its own thread until ``stop`` is called.

    ``rows`` reads a snapshot file. ``archive`` is the most recent listing. ``is_done`` is true once a listing has been
    indexed completely.
    """

    def __init__(self, storage: Storage, index: Index, rows: Rows, errors: ErrorTracker) -> None:
        self.index = index
        self.archive = Archive(storage)
        self.is_done = False
        self._storage = storage
        self._rows = rows
        self._work = Supervised(WORK, self.read, errors, every=POLL_SECONDS)

    def start(self) -> None:
        self._work.start()

    def stop(self) -> None:
        """Stop indexing, and wait up to 10 seconds for the thread to exit."""
        self._work.stop()
        self._work.has_ended(10)

    @property
    def problem(self) -> str:
        """The reason why indexing is stalled, or "" if it is not stalled."""
        return self._work.stands_still

    def read(self) -> None:
        """Index the new files.

        Raises ArchiveFileMissing if files were merged in the meantime, but keeps what was indexed.
        """
        self.archive = Archive(self._storage)
        for part in files_after(self.archive.timeline, self.index.last):
            if self._work.stopped.is_set():
                return
            if isinstance(part, BaseSnapshot):
                self._index_base(part)
            else:
                self._index_changes(part)
        self.is_done = True

    def _index_changes(self, changes: ChangeFile) -> None:
        for path, block in self.archive.blocks(changes):
            known = self._last_indexed_revision(changes.history)
            if block.last > known:
                self.index.add(_steps_in(changes.history, block, path, known))

    def _last_indexed_revision(self, history: int) -> int:
        return self.index.last.revision if self.index.last.history == history else 0

    def _index_base(self, base: BaseSnapshot) -> None:
        """Index a base snapshot: first the oldest state that is not indexed yet, and then each later revision."""
        known, timestamp = self._last_indexed_revision(base.history), base.moment if self.index.last.number else 0
        goes_back = bool(timestamp) and not known  # the older revisions belong to the previous history
        oldest = base.revision if goes_back else max(base.oldest, known)
        with self.archive.storage.opened(base.name) as path:
            rows, first_newer = iter(self._rows(path)), list[Row]()
            if oldest > known:
                state = (_as_change(*row) for row in _up_to(oldest, rows, first_newer))
                self.index.add_state(Step(0, base.history, oldest, timestamp, is_dated=False), state)
            newer = (row for row in chain(first_newer, rows) if row[1].mod_revision > oldest)
            revisions = _by_revision(base.history, timestamp, newer)
            while found := list(islice(revisions, BATCH_SIZE)):
                self.index.add(found)
        if self.index.last.revision < base.revision:  # the last revisions left no rows in the snapshot
            self.index.add([(Step(0, base.history, base.revision, timestamp, is_dated=False), [])])


def files_after(timeline: Timeline, last: Step) -> Iterator[BaseSnapshot | ChangeFile]:
    """Yield the change files after an indexed revision, and a snapshot wherever changes are missing."""
    history, revision = last.history, last.revision
    for run in timeline.runs:
        first, end = run[0], run[-1].last
        if (first.history, end) < (history, revision):
            continue
        if not (first.history == history and first.first - 1 <= revision <= end):
            bases = [each for each in timeline.bases if each.history == first.history]
            base = next((each for each in bases if first.first - 1 <= each.revision <= end), None)
            if base is None:
                continue
            yield base
            history, revision = base.history, base.revision
        for changes in run:
            if changes.last > revision:
                yield changes
                revision = changes.last
    if not history and timeline.bases:  # nothing has changed since the archive began
        yield timeline.bases[0]


def _steps_in(history: int, block: ArchiveBlock, path: str, known: int) -> Iterator[tuple[Step, list[Change]]]:
    for revision, timestamp, events in timestamped_changes(block, path):
        if revision > known:
            changes = [_as_change(event.type == Event.DELETE, event.kv) for event in events]
            yield Step(0, history, revision, timestamp), changes


def _as_change(is_delete: bool, kv: KeyValue) -> Change:
    return Change(kv.key, kv.mod_revision, None if is_delete else kv.value)


def _up_to(revision: int, rows: Iterator[Row], following: list[Row]) -> Iterator[Row]:
    """Yield the rows up to a revision, and append the first row after it to ``following``."""
    for row in rows:
        if row[1].mod_revision > revision:
            following.append(row)
            return
        yield row


def _by_revision(history: int, timestamp: int, rows: Iterable[Row]) -> Iterator[tuple[Step, list[Change]]]:
    """Group the rows by revision."""
    revision, changes = 0, list[Change]()
    for is_delete, kv in rows:
        if kv.mod_revision != revision and changes:
            yield Step(0, history, revision, timestamp, is_dated=False), changes
            changes = []
        revision = kv.mod_revision
        changes.append(_as_change(is_delete, kv))
    if changes:
        yield Step(0, history, revision, timestamp, is_dated=False), changes
