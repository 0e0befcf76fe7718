"""What has come from the source and is not in the archive yet."""

from __future__ import annotations

from collections.abc import Iterable
from threading import Condition
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import ArchiveBlock, ArchivedLease, SourceHash

from ..dating import Mark, is_late
from ..names import Changes

FULL_BYTES = 2 << 20
"""So much is written at once, and twice as much has room: then the watch waits, and the source keeps the rest."""


class Draft:
    """Collects whole revisions, marks and leases; any thread may add.

    ``last``: the newest revision that has come; it is the last one in ``newest``, a WatchResponse or nothing.

    ``opening``: the newest mark that is written.
    """

    def __init__(self, history: int, last: int, opening: Mark, newest: bytes = b"") -> None:
        self.history = history
        self.last = last
        self.opening = opening
        self.changed = Condition()
        self.closed = False
        self._newest = newest
        self._marks: list[Mark] = []
        self._clear()

    def _clear(self) -> None:
        self.bytes = 0
        self._first = self.last + 1
        self._bodies: list[bytes] = []
        self._arrivals: list[Mark] = []
        self._compacted = 0
        self._leases: dict[int, int] = {}
        self._ended: set[int] = set()
        self._has_all_leases = False
        self._hashes: list[SourceHash] = []

    # -- what comes --------------------------------------------------------------------------------------------------

    def add(self, moment: int, last: int, body: bytes) -> None:
        """Add a WatchResponse with all revisions up to ``last``; waits while there is no room."""
        with self.changed:
            self.changed.wait_for(lambda: self.bytes < 2 * FULL_BYTES or self.closed)
            if self.closed:
                return
            self._bodies.append(body)
            self._newest = body
            self._arrivals.append(Mark(moment, last))
            self.last = last
            self.bytes += len(body)
            if self.bytes >= FULL_BYTES:
                self.changed.notify_all()

    def ends_with(self, events: Iterable[Any]) -> bool:
        """Tell whether these are events of the last revision, as far as both are known.

        Some may be missing in their order: a compaction at that revision has dropped them at the source.
        """
        known = rpc.WatchResponse.FromString(self._newest).events
        here = [event for event in known if event.kv.mod_revision == self.last]
        rest = iter(here)
        return not here or all(event in rest for event in events if event.kv.mod_revision == self.last)

    def mark(self, mark: Mark) -> None:
        """Note where the source was."""
        with self.changed:
            self._marks.append(mark)

    def compacted(self, revision: int) -> None:
        """Note how far the source has compacted."""
        with self.changed:
            self._compacted = revision

    def leases(self, granted: dict[int, int], ended: Iterable[int], *, are_all: bool = False) -> None:
        """Note leases: granted seconds by id, and ids of those that have ended."""
        with self.changed:
            self._leases |= granted
            self._ended = self._ended.difference(granted).union(ended)
            self._has_all_leases |= are_all

    def hash(self, answer: SourceHash) -> None:
        """Note a hash that the source has answered."""
        with self.changed:
            self._hashes.append(answer)

    def close(self) -> None:
        """Let nobody wait for room any more: what does not fit is left to the next watch."""
        with self.changed:
            self.closed = True
            self.changed.notify_all()

    # -- what is written ---------------------------------------------------------------------------------------------

    @property
    def safe_until(self) -> Mark:
        """The newest mark that has nothing outstanding."""
        with self.changed:
            return max((each for each in self._marks if each.revision <= self.last), default=self.opening)

    def cut(self, *, always: bool = False) -> tuple[Changes, ArchiveBlock] | None:
        """Take out what has come, as a block with its name.

        None when nothing has happened at the source, unless a block is wanted ``always``.
        """
        with self.changed:
            marks = [self.opening, *(each for each in self._marks if each.revision <= self.last)]
            self._marks = self._marks[len(marks) - 1 :]
            self.opening = marks[-1]
            facts = self._compacted, self._leases, self._ended, self._has_all_leases, self._hashes
            has_length = marks[-1].moment > marks[0].moment  # else its name would lie within that of a neighbour
            if not (always or self._bodies or (has_length and any(facts))):
                return None
            block = self._block(marks)
            self._clear()
            self.changed.notify_all()
            return Changes(
                self.history, block.first, block.last, marks[0].moment, marks[-1].moment, is_late(block)
            ), block

    def _block(self, marks: list[Mark]) -> ArchiveBlock:
        return ArchiveBlock(
            first=self._first,
            last=self.last,
            marked_at=[each.moment for each in marks],
            marked_revisions=[each.revision for each in marks],
            arrived_at=[each.moment for each in self._arrivals],
            arrived_revisions=[each.revision for each in self._arrivals],
            changes=b"".join(self._bodies),  # messages behind each other are one message
            compacted=self._compacted,
            leases=[ArchivedLease(ID=each, TTL=seconds) for each, seconds in self._leases.items()],
            ended_leases=sorted(self._ended),
            has_all_leases=self._has_all_leases,
            hashes=self._hashes,
        )
