"""Write buffered changes to storage."""

from __future__ import annotations

from collections.abc import Callable
from threading import Lock

from ..archive import IDLE_MARKER_FILE
from ..change_file_format import encode
from ..checksummed_json import encode_json
from ..file_names import ChangeFile
from ..restorable_ranges import IdleMarker
from ..storage.storage import Storage
from .buffer import ChangeBuffer


class ChangeFileWriter:
    """Writes the contents of a ChangeBuffer to the archive as change files.

    Args:
        storage: The archive's storage, which the caller must have locked for writing.
        on_late: Called after a file is written whose changes reached the backup after a long delay. The times at which
            the cluster made those changes are unknown.

    Attributes:
        bytes_written: The total size of the change files written since startup.
        newest_file: The last change file that was written.
        newest_mark: The latest time that the written files cover, with the source cluster's revision at that time.
        lock: A lock that is held during each write. Another thread can hold the lock to pause the writer.
    """

    def __init__(self, storage: Storage, on_late: Callable[[ChangeFile], object]) -> None:
        self.storage = storage
        self.on_late = on_late
        self.bytes_written = 0
        self.newest_file: ChangeFile | None = None
        self.newest_mark = IdleMarker(0, 0, 0)
        self.lock = Lock()
        self._has_idle_marker = False
        self._pending: tuple[ChangeFile, bytes, IdleMarker] | None = None  # a file that has not been written yet

    def write(self, buffer: ChangeBuffer, *, is_final: bool = False) -> None:
        """Write all buffered data to the archive.

        Pass ``is_final=True`` for the last write of a buffer. The method then writes a change file even if there are no
        changes, to record how long the source cluster was idle.

        Raises OSError if a file cannot be written. The next call then writes the remaining data first.
        """
        with self.lock:
            self._write_pending()
            drained = buffer.drain(always=is_final)
            mark, newest = (
                IdleMarker(buffer.timeline, buffer.start_mark.revision, buffer.start_mark.timestamp),
                self.newest_file,
            )
            if drained:
                self._pending = drained[0], encode(drained[1]), mark
                self._write_pending()
                if not self._has_idle_marker:  # The marker of an earlier process may be corrupt.
                    self._write_idle_marker(mark)
            elif newest and mark[:2] == (newest.timeline, newest.last) and mark != self.newest_mark:
                self._write_idle_marker(mark)

    def _write_pending(self) -> None:
        if self._pending:
            changes, data, mark = self._pending
            self.storage.write(changes.name, data)
            self._pending, self.newest_file, self.newest_mark = None, changes, mark
            self.bytes_written += len(data)
            if changes.late:
                self.on_late(changes)

    def _write_idle_marker(self, mark: IdleMarker) -> None:
        """Write the idle marker, a file that records when the backed-up cluster was last known to be idle.

        The marker is necessary because the backup writes no change files while the cluster is idle.
        """
        self.storage.write_unsynced(IDLE_MARKER_FILE, encode_json(mark._asdict()))
        self.newest_mark, self._has_idle_marker = mark, True
