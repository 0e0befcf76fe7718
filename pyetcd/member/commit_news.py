"""The way in which a leader's followers hear that entries are committed.

The next append tells them.  Without one they are told in a message of its own, behind the answers to clients: with one
client writing, those messages and their consequences are a third of the CPU of three members.  Of anything but keys
they hear before the client has its answer, as from official etcd: a token of this login may be shown to any of them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.consensus.raft.records import Entry
from pyetcd.event_loop import EventLoop
from pyetcd.member.proposal import Proposal

WAIT: Final = 0.003
"""Seconds that the news may wait for an append, when the last one came as soon.

It has to cover a client's way back with the followers' work on the news in it, or once told apart they stay so.  One
client's put then takes 1.18 of official etcd's time, with 0.001 it took 1.35 (`make bench-cluster`).
"""
_KEYS: Final = frozenset(("put", "txn", "delete_range"))
_FEW: Final = 8
"""Entries; a client that writes one after another never has more."""


class CommitNews:
    """Decides after each commit whether the news leaves now or with the next append."""

    def __init__(self, loop: EventLoop, tell_now: Callable[[], object], tell: Callable[[], object]) -> None:
        """Both functions send the news to every follower that has not heard it; ``tell`` behind the answers."""
        self._loop = loop
        self._tell_now = tell_now
        self._tell = tell
        self._committed_at = -WAIT
        self._is_followed = False  # whether a proposal came within WAIT of the last commit
        self._waits = False

    def proposed(self) -> None:
        """Note that this member's clients write more, which will be in an append."""
        self._is_followed = self._loop.now() < self._committed_at + WAIT

    def committed(self, entries: list[Entry]) -> None:
        """Have followers hear of ``entries``; at once where the clients of one wait for them."""
        self._committed_at = self._loop.now()
        if any(isinstance(entry.request, Proposal) and entry.request.field not in _KEYS for entry in entries):
            self._tell_now()
        elif not self._is_followed or len(entries) > _FEW or any(entry.request is None for entry in entries):
            self._tell()
        elif not self._waits:
            self._waits = True
            self._loop.later(WAIT, self._end_wait)

    def _end_wait(self) -> None:
        left = self._committed_at + WAIT - self._loop.now()
        if left > WAIT / 10:
            self._loop.later(left, self._end_wait)
        else:
            self._waits = False
            self._tell()
