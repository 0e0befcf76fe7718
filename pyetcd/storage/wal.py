"""The write-ahead log (WAL), which saves Raft's entries and hard state and reports when they are on disk.

The hard state consists of the term, the vote and the commit index. If only the commit index has changed, the hard state
is buffered until the next synced write, as in etcd. Losing that update in a crash is harmless, because Raft determines
the commit index again.

The event loop encodes the records, computes their checksums and offsets, and decides when a new segment file begins.
One of two threads then writes each batch of records:

- By default, a separate writer thread writes the batch, so that a slow or stalled disk does not block reads.
- The event loop itself writes a small batch if the disk is fast, no other write is in progress, and the batch does not
  fill the segment. This avoids the delay of switching to the writer thread and back. On two cores shared with a busy
  Kubernetes API server, that delay halves the write rate.

After the first failed write, nothing more is written, because the kernel's state after a failed sync is unknown.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd.base.latency_histogram import Histogram
from pyetcd.consensus.raft.ready import Ready
from pyetcd.consensus.raft.wal_records import Entry, HardState, encode_conf_state, encode_hard_state
from pyetcd.errors import DiskFailure
from pyetcd.pb.varint import varint
from pyetcd.storage.directory_handle import resolve_fd_paths
from pyetcd.storage.file_ops import FileOps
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
from pyetcd.storage.wal_segment_writer import SEGMENT_SIZE, SegmentWriter, next_segment, open_locked
from pyetcd.storage.worker_thread import DoneCallback, Job, Worker

WRITE_FAILED: Final = "cannot write the WAL"
_PREPARE_AT: Final = 0.5  # the fraction of a segment after which the next segment is preallocated
_INLINE_BYTES: Final = 65536
# the maximum entries of an inline write; the event loop could do little else during such a short write
_MAX_INLINE_ENTRIES: Final = 8
_SLOW: Final = 0.001  # seconds; for a slower write, the cost of two thread switches is negligible
SLOW_SYNC_SECONDS: Final = 1.0
_TOO_SLOW: Final = 0.04
"""The total duration in seconds of consecutive slow writes after which all writes go to the writer thread.

A single slow write is not enough evidence, because it may have waited for the CPU and not for the disk.
"""


class WriteAheadLog:
    """An open WAL. Create the WAL once with :func:`create_wal`, and then use :meth:`open`.

    Args:
        worker: The thread that performs writes in the background, in order.
        soon: A function like ``loop.call_soon``. The WAL uses it to report the outcome of a write that did not run on
            the worker thread.
        now: A function that returns the time in seconds. It is used to detect a slow disk.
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
        files: FileOps | None = None,
        max_files: int = 5,
        segment_size: int = SEGMENT_SIZE,
        now: Callable[[], float] = time.perf_counter,
    ) -> WriteAheadLog:
        """Open an existing WAL for appending. ``contents`` is the result of calling read_wal() on that WAL.

        This method blocks briefly. Raises WalLocked if another process has the WAL open.
        """
        directory = os.path.dirname(contents.segments[0].path)
        tail = SegmentWriter(directory, contents.segments, files or FileOps(), segment_size)
        tail.continue_at(contents.tail_offset)
        return cls(tail, contents, worker, soon, max_files=max_files, now=now)

    # -- writing --------------------------------------------------------------------------------------------------

    def save(self, ready: Ready, done: DoneCallback) -> bool:
        """Write the Raft entries in ``ready.entries``, followed by the hard state in ``ready.hard_state``.

        If the result is True, the caller can continue at once, and the callback ``done`` is never called. If
        ``ready.must_sync`` is true, the data is already synced. Otherwise, the data may be only buffered.

        If the result is False, the caller must wait for ``done``, which runs later on the event loop. ``done`` receives
        None on success and a DiskFailure on failure. After a failure, the WAL accepts no more writes.
        """
        pending = self._pending
        if ready.entries:
            self._encoder.entries(ready.entries, pending)
            self._last_index = ready.entries[-1].index
        if ready.hard_state is not None:
            self._hard_state = ready.hard_state
            self._queue_hard_state(ready.entries)
        elif ready.must_sync and self._commit_withheld:
            self._queue_hard_state(ready.entries)
        if not ready.must_sync and len(pending) <= 10_000:
            return True
        if self._commit_withheld and any(entry.type for entry in ready.entries):
            # A follower must know the set of voters before it acknowledges anything, which requires a second write.
            self._write_pending(_ignore_error, False)
            self._queue_hard_state(())
        return self._write_pending(done, len(ready.entries) <= _MAX_INLINE_ENTRIES)

    def save_snapshot(self, snapshot: SnapshotRecord, before: Job | None, done: DoneCallback) -> None:
        """Write a snapshot record to the WAL.

        The record says that a database or snapshot on disk has all changes up to the entry ``snapshot.index``.

        Args:
            snapshot: The record to write.
            before: An optional function that runs before the record is written, for example to write the .snap file.
            done: A function that is called with None on success, or with the error.
        """
        # Readers ignore a snapshot record whose index is above the stored commit index, so update that index first.
        if self._commit_withheld:
            self._queue_hard_state(())
        self._pending.append(self._encoder.record(RecordType.SNAPSHOT, encode_snapshot_record(snapshot)))
        self._last_index = max(self._last_index, snapshot.index)
        self._write_pending(done, False, before)

    def release(self, index: int) -> None:
        """Remove old segment files in the background, oldest first, until their number is within --max-wals.

        The segment that contains the entry ``index`` and all later segments are always kept.
        """
        segments, keep = list(self._segments), self._max_files
        removed: list[Segment] = []

        def forget(error: BaseException | None) -> None:
            self._segments = [segment for segment in self._segments if segment not in removed]

        self._worker.submit(lambda: removed.extend(self._tail.release(index, keep, segments)), forget)

    def close(self) -> None:
        """Write all buffered records and close the files.

        This method blocks. Call it only after all earlier writes have completed and their callbacks have run.
        """
        data, self._pending = b"".join(self._pending), []
        try:
            if data and self.failure is None:
                self._tail.write(data, self._offset)
        finally:
            self._tail.close()

    @property
    def size(self) -> int:
        """The total size of all segments in bytes, excluding the preallocated space in the last segment."""
        return self._offset + sum(os.path.getsize(segment.path) for segment in self._segments[:-1])

    # -- internals ------------------------------------------------------------------------------------------------

    def _queue_hard_state(self, entries: Sequence[Entry]) -> None:
        """Queue a record of the Raft hard state, to be written after ``entries`` in the same WAL write.

        Crash recovery assumes that all entries up to a stored commit index were completely written. A crash could
        interrupt this write, so the record's commit index is capped just below the first of ``entries``. A commit index
        of 1 is never capped.

        For example, with entries 10 to 20 and a commit index of 15, the record stores the commit index 9. The next
        synced write stores the actual commit index.
        """
        # Crash recovery treats a commit index in the WAL as proof that the entries up to that index were completely
        # written (recovery.check_nothing_committed_after). The proof holds only if the commit index is stored in a
        # later write than those entries. A commit index of 1 is exempt, and recovery ignores that value, because a
        # single-node cluster stores and commits its first entry in the same write.
        term, vote, commit = self._hard_state
        # The Raft engine does not report the same commit index again, so remember that the index still has to be
        # written.
        self._commit_withheld = bool(entries) and commit >= entries[0].index and commit > 1
        if self._commit_withheld:
            commit = entries[0].index - 1
        self._pending.append(self._encoder.hard_state(term, vote, commit))

    def _write_pending(self, done: DoneCallback, allow_inline: bool, before: Job | None = None) -> bool:
        if self.failure is not None:
            self._soon(done, self.failure)
            return False
        data, offset = b"".join(self._pending), self._offset
        self._pending = []
        self._offset = offset + len(data)
        self.bytes_written += len(data)
        cut = self._cut() if self._offset >= self._tail.segment_size else None
        fast = self._slowness < _TOO_SLOW and not self._in_flight and cut is None
        if allow_inline and fast and len(data) < _INLINE_BYTES:
            return self._write_inline(data, offset, done)
        self._in_flight += 1
        self._worker.submit(lambda: self._write(data, offset, before, cut), lambda error: self._written(error, done))
        if not self._preparing and self._offset > self._tail.segment_size * _PREPARE_AT:
            self._preparing = True
            self._worker.submit(self._tail.preallocate_next, self._ignore_prepare_error)
        return False

    def _cut(self) -> Job:
        """Start encoding records for a new segment, and return a job that creates the new segment's file.

        The new segment begins with the current checksum, the metadata and the hard state.
        """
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
        """Write and sync ``data``. This runs on the writer thread, or on the event loop for a small write.

        The optional job ``before`` runs before the write. The optional job ``cut`` runs after the write, and starts the
        next segment file.
        """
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
        except Exception as error:  # whatever the cause, a later write would leave a gap
            raise self._fail(error) from error
        if cut is not None:
            try:
                cut()
            except Exception as error:  # this write is on disk, but later writes have no segment
                self._fail(error)

    def _fail(self, error: Exception) -> DiskFailure:
        self.failure = failure = DiskFailure(resolve_fd_paths(f"{WRITE_FAILED}: {error}"))
        return failure

    def _write_inline(self, data: bytes, offset: int, done: DoneCallback) -> bool:
        try:
            self._write(data, offset, None, None)
        except DiskFailure as failure:
            self._soon(done, failure)
            return False
        return True

    def _written(self, error: BaseException | None, done: DoneCallback) -> None:
        self._in_flight -= 1
        done(error)

    def _ignore_prepare_error(self, error: BaseException | None) -> None:
        """Ignore an error from preallocating the next segment.

        Disk space may have been freed by the time the segment is needed. If the disk is still full at that time, the
        error is reported then.
        """


def _ignore_error(error: BaseException | None) -> None:
    """Ignore the result of a write. If the write has failed, the next write also fails and reports the error."""


def encode_snapshot_record(snapshot: SnapshotRecord) -> bytes:
    """Encode a walpb.Snapshot. The index and the term are always present, followed by the membership if known."""
    data = b"\x08" + varint(snapshot.index) + b"\x10" + varint(snapshot.term)
    if snapshot.conf_state is None:
        return data
    members = encode_conf_state(snapshot.conf_state)
    return data + b"\x1a" + varint(len(members)) + members


def create_wal(
    directory: str,
    metadata: bytes,
    files: FileOps | None = None,
    segment_size: int = SEGMENT_SIZE,
    *,
    index: int = 0,
) -> None:
    """Atomically create a WAL that has ``metadata`` but no Raft entries.

    ``index`` is the Raft log index at which the WAL begins. It is nonzero if the member starts from an imported
    database. The index becomes part of the first segment's name.

    Raises DiskFailure if ``directory`` contains unrelated files or a WAL with entries. This differs from etcd, which
    deletes such files.
    """
    files = files or FileOps()
    temporary = directory.rstrip("/") + ".tmp"
    _clear_directory(temporary)
    _clear_directory(directory)
    os.makedirs(temporary, 0o700, exist_ok=True)
    encoder = RecordEncoder()
    header = encoder.record(RecordType.CRC) + encoder.record(RecordType.METADATA, metadata)
    header += encoder.record(RecordType.SNAPSHOT, encode_snapshot_record(SnapshotRecord(0, 0)))
    fd = open_locked(os.path.join(temporary, segment_name(0, index)), os.O_RDWR | os.O_CREAT)
    try:
        files.allocate(fd, segment_size)
        files.write(fd, header, 0)
        files.sync_directory(temporary)
    finally:
        os.close(fd)
    files.rename(temporary, directory)
    files.sync_directory(os.path.dirname(os.path.abspath(directory)))


def _clear_directory(directory: str) -> None:
    """Delete the leftover files of an unused WAL, so that a new WAL can be created in ``directory``.

    A WAL is unused if it has no entries, or if the member crashed while writing the entries that bootstrap the cluster.
    If the directory contains any other WAL or an unrelated file, the function deletes nothing and raises DiskFailure.
    """
    if not os.path.exists(directory):
        return
    names = os.listdir(directory)
    known = {os.path.basename(segment.path) for segment in list_segments(directory)}
    others = [name for name in names if name not in known and not name.endswith((".tmp", ".broken"))]
    if others or _has_entries(directory):
        what = f"the unrelated file {others[0]}" if others else "a WAL with entries"
        display_path = resolve_fd_paths(directory)
        raise DiskFailure(
            f"cannot create a WAL in {display_path}, because the directory contains {what}. Use a different --wal-dir"
        )
    for name in names:
        os.unlink(os.path.join(directory, name))


def _has_entries(directory: str) -> bool:
    segments = list_segments(directory)
    before = max(0, segments[0].index - 1) if segments else 0
    try:
        if not segments:
            return False
        contents = read_wal(directory, before)
        return bool(contents.entries) and not contents.needs_bootstrap
    except TornTail as torn:
        return torn.last_index > before
    except CorruptWal:
        return True
