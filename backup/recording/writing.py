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
from .joining import COUNT, join_small


class Writer:
    """Writes drafts into an owned place.

    ``bytes``: since the start.  ``tell_late`` hears of changes that came long after they were made.
    """

    def __init__(self, storage: Storage, tell_late: Callable[[Changes], object]) -> None:
        self.storage = storage
        self.tell_late = tell_late
        self.bytes = 0
        self._files = 0
        self._waiting: list[tuple[Changes, bytes]] = []  # at most one file, which the disk has not taken yet
        self._quiet: Quiet | None = None

    def safe_until(self, draft: Draft) -> int:
        """Return the last moment whose state is on the disk."""
        return self._waiting[0][0].since if self._waiting else draft.opening.moment

    def write(self, draft: Draft, *, ends: bool = False) -> None:
        """Write all that has come; with ``ends`` also until when the source was still at the last revision.

        Raises OSError; then it is written the next time, before anything else.
        """
        while self._waiting or self._takes(draft, ends):
            changes, data = self._waiting[0]
            self.storage.write(changes.name, data)
            self._waiting.clear()
            ends = False
            self._count(changes, len(data))
        self._note_quiet(draft)

    def _takes(self, draft: Draft, ends: bool) -> bool:
        """Take over what has come since the last time.  Return whether there was anything."""
        if cut := draft.cut(always=ends):
            self._waiting.append((cut[0], encode(cut[1])))
        return cut is not None

    def _count(self, changes: Changes, size: int) -> None:
        self.bytes += size
        self._files += 1
        if changes.late:
            self.tell_late(changes)
        if self._files % COUNT == 0:
            join_small(self.storage)

    def _note_quiet(self, draft: Draft) -> None:
        """Note that nothing has happened, which no file of changes says."""
        quiet = Quiet(draft.history, draft.opening.revision, draft.opening.moment)
        if quiet.revision == draft.last and quiet != self._quiet:
            self.storage.note(LATEST, json.dumps(quiet._asdict()).encode() + b"\n")
            self._quiet = quiet
