"""What has come is put on the disk."""

from __future__ import annotations

import json
from collections.abc import Callable

from ..archive import LATEST
from ..blocks import encode
from ..names import Changes
from ..storage.storage import Storage
from ..timeline import Quiet
from .draft import Draft


class Writer:
    """Writes drafts into an owned place.

    ``bytes``: since the start.  ``safe_until``: the last moment that is written.
    ``tell_late`` hears of changes that came long after they were made.
    """

    def __init__(self, storage: Storage, tell_late: Callable[[Changes], object]) -> None:
        self.storage = storage
        self.tell_late = tell_late
        self.bytes = 0
        self.safe_until = 0
        self._waiting: tuple[Changes, bytes] | None = None  # a file that the disk has not taken yet

    def write(self, draft: Draft, *, ends: bool = False) -> None:
        """Write all that has come; with ``ends`` also until when the source was still at the last revision.

        Raises OSError; then it is written the next time, before anything else.
        """
        self._write_waiting()
        if cut := draft.cut(always=ends):
            self._waiting = cut[0], encode(cut[1])
            self._write_waiting()
        elif draft.opening.revision == draft.last:
            self._note_quiet(Quiet(draft.history, draft.opening.revision, draft.opening.moment))

    def _write_waiting(self) -> None:
        if self._waiting:
            changes, data = self._waiting
            self.storage.write(changes.name, data)
            self._waiting, self.safe_until = None, changes.until
            self.bytes += len(data)
            if changes.late:
                self.tell_late(changes)

    def _note_quiet(self, quiet: Quiet) -> None:
        """Note that nothing has happened, which no file of changes says."""
        if quiet.until > self.safe_until:
            self.storage.note(LATEST, json.dumps(quiet._asdict()).encode() + b"\n")
            self.safe_until = quiet.until
