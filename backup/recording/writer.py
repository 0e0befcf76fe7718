"""Write buffered changes to storage."""

from __future__ import annotations

import json
from collections.abc import Callable

from ..archive import LATEST
from ..change_files import encode
from ..file_names import ChangeFile
from ..storage.storage import Storage
from ..timeline import IdleMarker
from .buffer import ChangeBuffer


class Writer:
    """Writes buffered changes to the archive's storage, which must be locked for writing.

    ``bytes`` counts the bytes written since startup. ``safe_until`` is the latest time that has been written.
    ``on_late`` is called for changes that arrived long after they happened.
    """

    def __init__(self, storage: Storage, on_late: Callable[[ChangeFile], object]) -> None:
        self.storage = storage
        self.on_late = on_late
        self.bytes = 0
        self.safe_until = 0
        self._pending: tuple[ChangeFile, bytes] | None = None  # a file that has not been written successfully yet

    def write(self, buffer: ChangeBuffer, *, ends: bool = False) -> None:
        """Write all buffered data to the archive.

        If ``ends`` is true, also record until when the source stayed at the last revision.

        Raises OSError, in which case the next call writes this data first.
        """
        self._write_pending()
        if cut := buffer.cut(always=ends):
            self._pending = cut[0], encode(cut[1])
            self._write_pending()
        elif buffer.opening.revision == buffer.last:
            self._write_idle_marker(IdleMarker(buffer.history, buffer.opening.revision, buffer.opening.moment))

    def _write_pending(self) -> None:
        if self._pending:
            changes, data = self._pending
            self.storage.write(changes.name, data)
            self._pending, self.safe_until = None, changes.until
            self.bytes += len(data)
            if changes.late:
                self.on_late(changes)

    def _write_idle_marker(self, idle_marker: IdleMarker) -> None:
        """Write the idle marker, which records until when the source had no changes.

        No change file covers that time.
        """
        if idle_marker.until > self.safe_until:
            self.storage.note(LATEST, json.dumps(idle_marker._asdict()).encode() + b"\n")
            self.safe_until = idle_marker.until
