"""Write buffered changes to storage."""

from __future__ import annotations

import json
from collections.abc import Callable

from ..archive import LATEST
from ..blocks import encode
from ..file_names import Changes
from ..storage.storage import Storage
from ..timeline import IdleMarker
from .buffer import Draft


class Writer:
    """Writes buffers to a storage that is locked for writing.

    ``bytes`` counts the bytes written since startup. ``safe_until`` is the latest time that has been written.
    ``tell_late`` is called for changes that arrived long after they happened.
    """

    def __init__(self, storage: Storage, tell_late: Callable[[Changes], object]) -> None:
        self.storage = storage
        self.tell_late = tell_late
        self.bytes = 0
        self.safe_until = 0
        self._waiting: tuple[Changes, bytes] | None = None  # a file that has not been written successfully yet

    def write(self, draft: Draft, *, ends: bool = False) -> None:
        """Write all buffered data. If ``ends`` is true, also write until when the source stayed at the last revision.

        Raises OSError, in which case the next call writes this data first.
        """
        self._write_waiting()
        if cut := draft.cut(always=ends):
            self._waiting = cut[0], encode(cut[1])
            self._write_waiting()
        elif draft.opening.revision == draft.last:
            self._note_quiet(IdleMarker(draft.history, draft.opening.revision, draft.opening.moment))

    def _write_waiting(self) -> None:
        if self._waiting:
            changes, data = self._waiting
            self.storage.write(changes.name, data)
            self._waiting, self.safe_until = None, changes.until
            self.bytes += len(data)
            if changes.late:
                self.tell_late(changes)

    def _note_quiet(self, quiet: IdleMarker) -> None:
        """Write the idle marker, because no change file covers a period without changes."""
        if quiet.until > self.safe_until:
            self.storage.note(LATEST, json.dumps(quiet._asdict()).encode() + b"\n")
            self.safe_until = quiet.until
