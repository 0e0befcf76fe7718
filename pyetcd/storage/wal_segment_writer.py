"""The writer thread's operations on WAL segments: writing, rotating, preallocating and removing."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections import deque
from typing import Final

from pyetcd.storage.directory_handle import DirectoryHandle, resolve_fd_paths
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal_reader import Segment, TornTail, list_segments, segment_name

#: The bytes preallocated for each segment. The batch that reaches this limit is still written in full.
SEGMENT_SIZE: Final = 64_000_000


class WalLocked(Exception):
    """Another process has the WAL open."""


def open_locked(path: str, flags: int = os.O_RDWR) -> int:
    """Open a file with an exclusive flock, as etcd does for WAL segments, and return the descriptor.

    Raises WalLocked if another process holds the lock.
    """
    fd = os.open(path, flags, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        raise WalLocked(f"{resolve_fd_paths(path)} is locked by another process") from None
    return fd


def check_unlocked(directory: str) -> None:
    """Raise WalLocked if another process is writing a WAL in ``directory``."""
    for segment in list_segments(directory):
        os.close(open_locked(segment.path))


def repair(torn: TornTail, files: FileOps) -> None:
    """Truncate a WAL segment file to remove its incomplete last record.

    The argument ``torn`` is the TornTail exception that gives the file's path and the record's offset.

    The original file is first copied to ``<name>.broken``. Raises WalLocked if another process has the WAL open,
    because that process may still be writing the record.
    """
    fd = open_locked(torn.path)
    try:
        files.copy(torn.path, torn.path + ".broken")
        files.truncate(fd, torn.offset)
        files.sync(fd)
    finally:
        os.close(fd)


class SegmentWriter:
    """Writes to the segment files of an open WAL. Every method may block.

    Each segment stays open and locked until :meth:`release` finds that a restart no longer needs the segment.

    The WAL directory also stays open. New segments are therefore created next to the old segments, even if the
    directory is renamed or replaced.
    """

    def __init__(self, directory: str, segments: list[Segment], files: FileOps, segment_size: int) -> None:
        self._handle = DirectoryHandle(directory)
        self.directory = self._handle.path
        self.files = files
        self.segment_size = segment_size
        self._open: deque[tuple[Segment, int]] = deque()
        self._prepared: tuple[str, int] | None = None
        self._prepared_count = 0
        try:
            for segment in segments:
                self._open.append((segment, open_locked(segment.path)))
        except WalLocked:
            self.close()
            raise

    @property
    def segment(self) -> Segment:
        """The segment that is being written."""
        return self._open[-1][0]

    def continue_at(self, offset: int) -> None:
        """Prepare the current segment for appending at ``offset``, and make its existing records durable.

        Everything after ``offset`` is replaced with zeros, up to the preallocated segment size. The remains of an
        interrupted write therefore cannot mix with new records.
        """
        fd = self._open[-1][1]
        self.files.truncate(fd, offset)
        self.files.allocate(fd, self.segment_size)
        # The previous process may have been killed before it synced its last records. Those records are readable, but
        # may exist only in the page cache. Later writes would not make those records durable, because each write syncs
        # only its own bytes.
        self.files.sync(fd)
        self.files.sync_directory(self.directory)

    def write(self, data: bytes, offset: int) -> None:
        """Write ``data`` at ``offset``, and return when the data is synced to disk.

        Raises OSError if the write or the sync fails. In that case, the method first tries to remove any partly written
        data, so that the data does not reappear after a restart.
        """
        fd = self._open[-1][1]
        try:
            self.files.write(fd, data, offset)
        except OSError:
            # Without the truncation, the data could stay in the page cache and never reach the disk. The next startup
            # would then treat the data as durable, and would append records after it. The truncation is synced too,
            # because the caller is told that nothing was stored, and part of the data may be on disk.
            with contextlib.suppress(OSError):
                self.files.truncate(fd, offset)
                self.files.sync(fd)
            raise

    def preallocate_next(self) -> None:
        """Preallocate the next segment under a temporary name.

        As in etcd, the names alternate between 0.tmp and 1.tmp.
        """
        if self._prepared is not None:
            return
        self.files.check_in_place()
        path = os.path.join(self.directory, f"{self._prepared_count % 2}.tmp")
        fd = open_locked(path, os.O_RDWR | os.O_CREAT)
        try:
            self.files.truncate(fd, 0)
            self.files.allocate(fd, self.segment_size)
        except OSError:
            os.close(fd)
            self.files.remove(path)  # the file may use all free space, and the database needs space too
            raise
        self._prepared = path, fd
        self._prepared_count += 1

    def cut(self, size: int, segment: Segment, header: bytes) -> None:
        """Truncate the current WAL segment to ``size`` bytes, and start the next segment.

        ``segment`` is the next segment, and ``header`` is written at its beginning. The new file gets its final name
        only after the header is on disk, so every segment has a header.
        """
        fd = self._open[-1][1]
        self.files.truncate(fd, size)
        self.files.sync(fd)
        self.preallocate_next()
        assert self._prepared is not None
        path, fd = self._prepared
        self.files.write(fd, header, 0)
        self.files.rename(path, segment.path)
        self._prepared = None
        self._open.append((segment, fd))
        self.files.sync_directory(self.directory)

    def release(self, index: int, keep: int, all_segments: list[Segment]) -> list[Segment]:
        """Close the segments that end before the log index ``index``, and delete surplus segment files.

        Only closed segments are deleted, oldest first. Return the deleted segments.

        Args:
            keep: The minimum number of segment files to keep (--max-wals), or 0 to keep all files.
        """
        while len(self._open) > 1 and self._open[1][0].index <= index:
            os.close(self._open.popleft()[1])
        first_needed = self._open[0][0].sequence
        surplus = len(all_segments) - keep if keep else 0
        removed = [s for s in all_segments[: max(0, surplus)] if s.sequence < first_needed]
        for segment in removed:
            self.files.remove(segment.path)
        return removed

    def close(self) -> None:
        """Close all segments, and remove the preallocated file for the next segment."""
        try:
            if self._prepared is not None:
                path, fd = self._prepared
                self._prepared = None
                self.files.remove(path)
                os.close(fd)
        finally:
            while self._open:
                os.close(self._open.pop()[1])
            self._handle.close()


def next_segment(current: Segment, last_index: int, directory: str) -> Segment:
    """Return the WAL segment that follows ``current``. ``last_index`` is the index of the last entry written so far."""
    sequence, index = current.sequence + 1, last_index + 1
    return Segment(sequence, index, os.path.join(directory, segment_name(sequence, index)))
