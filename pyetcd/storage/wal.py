"""The write-ahead log, as the member uses it: save a Ready, hear when it is on disk.

Encoding happens on the loop (the rolling checksum, offsets and cuts are plain arithmetic), the writer thread does
system calls only.  What need not be synced, a commit index alone, waits here for the next synced write and shares it,
as in etcd's page buffer; losing it costs nothing (consensus/raft/ready.py, rule 2).

A few entries are written on the spot when nothing else is under way: the thread would have to wait for a CPU, and the
loop once more for its answer, which beside a busy API server on two cores halved the rate of writes.  As long as writes
are slow they take the thread, so that a stalling disk stalls only writers.

After the first failed write nothing is written any more: what a failed sync left in the kernel is unknowable.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd.consensus.raft.ready import Ready
from pyetcd.consensus.raft.records import Entry, HardState, encode_conf_state, encode_hard_state
from pyetcd.errors import DiskFailure
from pyetcd.histogram import Histogram
from pyetcd.pb.varint import varint
from pyetcd.storage.file_ops import Files
from pyetcd.storage.held import readable
from pyetcd.storage.segment_writer import SEGMENT_SIZE, SegmentWriter, next_segment, open_locked
from pyetcd.storage.wal_codec import RecordEncoder, RecordType
from pyetcd.storage.wal_reader import (
    CorruptWal,
    Segment,
    SnapshotRecord,
    TornTail,
    WalContents,
    list_segments,
    read_wal,
    segment_name,
)
from pyetcd.storage.worker import Done, Job, Worker

_PREPARE_AT: Final = 0.5  # the part of a segment after which the next one is prepared
_INLINE_BYTES: Final = 65536
_FEW: Final = 8  # entries; the loop would not get much else done while the thread writes them
_SLOW: Final = 0.001  # seconds of one write; beside them two changes of threads are nothing
SLOW_SYNC_SECONDS: Final = 1.0
_TOO_SLOW: Final = 0.04
"""Seconds of slow writes in a row: a single one may have waited for the CPU and not for the disk."""


class WriteAheadLog:
    """An open log.  Use :func:`create_wal` once and :meth:`open` afterwards.

    worker  runs the writes, in order
    soon    runs an action in a later turn of the loop; every ``done`` comes this way or through a worker
    now     returns seconds, to tell a slow disk from a quick one
    """

    def __init__(
        self,
        tail: SegmentWriter,
        contents: WalContents,
        worker: Worker,
        soon: Callable[..., object],
        *,
        max_files: int = 5,
        now: Callable[[], float] = time.perf_counter,
    ) -> None:
        self.directory = tail.directory
        self.metadata = contents.metadata
        self.sync_timings = Histogram()
        #: Bytes written since the log was opened.
        self.bytes_written = 0
        self.failure: DiskFailure | None = None
        #: Receives the duration of each write above SLOW_SYNC_SECONDS, on the thread that wrote.
        self.on_slow_sync: Callable[[float], object] | None = None
        self._tail = tail
        self._worker = worker
        self._soon = soon
        self._now = now
        self._max_files = max_files
        self._segments = list_segments(tail.directory)
        self._segment = contents.segments[-1]
        self._encoder = RecordEncoder(contents.crc)
        self._offset = contents.tail_offset
        self._last_index = contents.last_index
        self._hard_state = contents.hard_state
        self._commit_withheld = False  # the disk has a lower commit index than the hard state
        self._pending: list[bytes] = []
        self._in_flight = 0
        self._slowness = 0.0  # seconds
        self._preparing = False

    @classmethod
    def open(
        cls,
        contents: WalContents,
        worker: Worker,
        soon: Callable[..., object],
        *,
        files: Files | None = None,
        max_files: int = 5,
        segment_size: int = SEGMENT_SIZE,
        now: Callable[[], float] = time.perf_counter,
    ) -> WriteAheadLog:
        """Go on behind the records that read_wal() found; raises WalLocked, and blocks for a moment."""
        directory = os.path.dirname(contents.segments[0].path)
        tail = SegmentWriter(directory, contents.segments, files or Files(), segment_size)
        tail.continue_at(contents.tail_offset)
        return cls(tail, contents, worker, soon, max_files=max_files, now=now)

    # -- writing --------------------------------------------------------------------------------------------------

    def save(self, ready: Ready, done: Done) -> bool:
        """Write entries and hard state of ``ready``, entries first.

        True: they are synced now (or, without must_sync, kept for the next write), and ``done`` is not called.
        Otherwise it runs on the loop, never inside this call: with None when they are, with DiskFailure when they are
        not and never will be.
        """
        pending = self._pending
        if ready.entries:
            self._encoder.entries(ready.entries, pending)
            self._last_index = ready.entries[-1].index
        if ready.hard_state is not None:
            self._hard_state = ready.hard_state
            self._note_state(ready.entries)
        elif ready.must_sync and self._commit_withheld:
            self._note_state(ready.entries)
        if not ready.must_sync and len(pending) <= 10_000:
            return True
        if self._commit_withheld and any(entry.type for entry in ready.entries):
            # A follower knows whose votes count before it acknowledges anything: it takes a second write.
            self._write_pending(_leave_to_the_next, False)
            self._note_state(())
        return self._write_pending(done, len(ready.entries) <= _FEW)

    def save_snapshot(self, snapshot: SnapshotRecord, before: Job | None, done: Done) -> None:
        """Record that the state up to ``snapshot.index`` is on disk; ``before`` (its .snap file) runs first.

        The commit index goes with it: readers ignore a snapshot record beyond the commit index they know.
        """
        if self._commit_withheld:
            self._note_state(())
        self._pending.append(self._encoder.record(RecordType.SNAPSHOT, encode_snapshot_record(snapshot)))
        self._last_index = max(self._last_index, snapshot.index)
        self._write_pending(done, False, before)

    def release(self, index: int) -> None:
        """Remove segments before ``index``, where a restart will begin at the earliest (--max-wals files stay)."""
        segments, keep = list(self._segments), self._max_files
        removed: list[Segment] = []

        def forget(error: BaseException | None) -> None:
            self._segments = [segment for segment in self._segments if segment not in removed]

        self._worker.submit(lambda: removed.extend(self._tail.release(index, keep, segments)), forget)

    def close(self) -> None:
        """Write everything that waits and close the files.  Blocks; call it only after every ``done`` was called."""
        data, self._pending = b"".join(self._pending), []
        try:
            if data and self.failure is None:
                self._tail.write(data, self._offset)
        finally:
            self._tail.close()

    @property
    def size(self) -> int:
        """Bytes of all segments, without the space reserved in the last one."""
        return self._offset + sum(os.path.getsize(segment.path) for segment in self._segments[:-1])

    # -- inside ---------------------------------------------------------------------------------------------------

    def _note_state(self, entries: Sequence[Entry]) -> None:
        """Add the hard state after the ``entries`` of the same write.

        A write never marks its own entries as committed, which check_nothing_committed_after relies on.  The only
        exception is a commit index of 1.  The engine reports each commit index once, so the next synced write adds it.
        """
        state = self._hard_state
        self._commit_withheld = bool(entries) and state.commit >= max(entries[0].index, 2)
        if self._commit_withheld:
            state = state._replace(commit=entries[0].index - 1)
        self._pending.append(self._encoder.record(RecordType.STATE, encode_hard_state(state)))

    def _write_pending(self, done: Done, few: bool, before: Job | None = None) -> bool:
        if self.failure is not None:
            self._soon(done, self.failure)
            return False
        data, offset = b"".join(self._pending), self._offset
        self._pending = []
        self._offset = offset + len(data)
        self.bytes_written += len(data)
        cut = self._cut() if self._offset >= self._tail.segment_size else None
        fast = self._slowness < _TOO_SLOW and not self._in_flight and cut is None
        if few and fast and len(data) < _INLINE_BYTES:
            return self._write_inline(data, offset, done)
        self._in_flight += 1
        self._worker.submit(lambda: self._write(data, offset, before, cut), lambda error: self._written(error, done))
        if not self._preparing and self._offset > self._tail.segment_size * _PREPARE_AT:
            self._preparing = True
            self._worker.submit(self._tail.prepare, self._ignore_prepare_error)
        return False

    def _cut(self) -> Job:
        """Begin the next segment with the checksum so far, metadata and hard state."""
        size, encoder = self._offset, self._encoder
        header = encoder.record(RecordType.CRC) + encoder.record(RecordType.METADATA, self.metadata)
        if self._hard_state != HardState():
            header += encoder.record(RecordType.STATE, encode_hard_state(self._hard_state))
        self._segment = segment = next_segment(self._segment, self._last_index, self.directory)
        self._segments.append(segment)
        self._offset = len(header)
        self._preparing = False
        return lambda: self._tail.cut(size, segment, header)

    def _write(self, data: bytes, offset: int, before: Job | None, cut: Job | None) -> None:
        """Write, on the writer thread (or inline)."""
        if self.failure is not None:
            raise self.failure
        try:
            if before is not None:
                before()
            started = self._now()
            self._tail.write(data, offset)
            took = self._now() - started
            self.sync_timings.add(took)
            self._slowness = self._slowness + took if took > _SLOW else 0.0
            if took > SLOW_SYNC_SECONDS and self.on_slow_sync is not None:
                self.on_slow_sync(took)
        except OSError as error:
            raise self._fail(error) from error
        if cut is not None:
            try:
                cut()
            except OSError as error:  # the next segment failed: this write is on disk, later ones have no place
                self._fail(error)

    def _fail(self, error: OSError) -> DiskFailure:
        self.failure = failure = DiskFailure(readable(f"cannot write the log: {error}"))
        return failure

    def _write_inline(self, data: bytes, offset: int, done: Done) -> bool:
        try:
            self._write(data, offset, None, None)
        except DiskFailure as failure:
            self._soon(done, failure)
            return False
        return True

    def _written(self, error: BaseException | None, done: Done) -> None:
        self._in_flight -= 1
        done(error)

    def _ignore_prepare_error(self, error: BaseException | None) -> None:
        """Do nothing: a full disk is reported when the segment is needed; space may be back by then."""


def _leave_to_the_next(error: BaseException | None) -> None:
    """Do nothing: after a write that failed the next one fails too."""


def encode_snapshot_record(snapshot: SnapshotRecord) -> bytes:
    """Return walpb.Snapshot: index and term always, then the members."""
    data = b"\x08" + varint(snapshot.index) + b"\x10" + varint(snapshot.term)
    if snapshot.conf_state is None:
        return data
    members = encode_conf_state(snapshot.conf_state)
    return data + b"\x1a" + varint(len(members)) + members


def create_wal(
    directory: str,
    metadata: bytes,
    files: Files | None = None,
    segment_size: int = SEGMENT_SIZE,
    *,
    index: int = 0,
) -> None:
    """Make a new log that has nothing but its metadata; it appears under its name complete or not at all.

    ``index`` is that of the first entry it will have; other than 0 when it goes on behind a state that came from
    elsewhere.  Raises DiskFailure when something is in its place (official etcd removes whatever is there).
    """
    files = files or Files()
    temporary = directory.rstrip("/") + ".tmp"
    _make_room(temporary)
    _make_room(directory)
    os.makedirs(temporary, 0o700, exist_ok=True)
    encoder = RecordEncoder()
    head = encoder.record(RecordType.CRC) + encoder.record(RecordType.METADATA, metadata)
    head += encoder.record(RecordType.SNAPSHOT, encode_snapshot_record(SnapshotRecord(0, 0)))
    fd = open_locked(os.path.join(temporary, segment_name(0, index)), os.O_RDWR | os.O_CREAT)
    try:
        files.allocate(fd, segment_size)
        files.write(fd, head, 0)
        files.sync_directory(temporary)
    finally:
        os.close(fd)
    files.rename(temporary, directory)
    files.sync_directory(os.path.dirname(os.path.abspath(directory)))


def _make_room(directory: str) -> None:
    """Empty the folder of a log that never got an entry, or was never complete; any other file there stays."""
    if not os.path.exists(directory):
        return
    names = os.listdir(directory)
    known = {os.path.basename(segment.path) for segment in list_segments(directory)}
    others = [name for name in names if name not in known and not name.endswith((".tmp", ".broken"))]
    if others or _has_entries(directory):
        what = f"{others[0]}, which is of no log" if others else "a log with entries"
        place = readable(directory)
        raise DiskFailure(f"a log was to begin in {place}, but that holds {what}: choose another --wal-dir")
    for name in names:
        os.unlink(os.path.join(directory, name))


def _has_entries(directory: str) -> bool:
    segments = list_segments(directory)
    before = max(0, segments[0].index - 1) if segments else 0
    try:
        if not segments:
            return False
        contents = read_wal(directory, before)
        return bool(contents.entries) and not contents.is_blank
    except TornTail as torn:
        return torn.last_index > before
    except CorruptWal:
        return True
