"""Appends that come before those they follow: official 3.7 sends a batch last one first.

Raft would refuse them, and the leader begin anew: a backlog of 12 MB then costs 80 appends of a megabyte instead of 13
(docs/protocol/peers.md#faults-of-official-peers).  Here they wait for the gap to be filled.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.consensus.rafthttp.message import index_of

_APPEND = b"\x08\x03"
MOST_HELD = 64 << 20
"""Bytes; what comes beyond is for raft to refuse."""
PATIENCE = 0.05
"""Seconds in which the gap must become smaller.  A leader that only asks where to begin asks for the same again."""


class EarlyAppends:
    """Between the transport and raft.  ``last_index`` is that of raft's log, which grows as soon as it takes an append;
    ``later`` calls back after so many seconds."""

    def __init__(
        self,
        last_index: Callable[[], int],
        step: Callable[[bytes], object],
        later: Callable[[float, Callable[[], None]], object],
    ) -> None:
        self._last_index = last_index
        self._step = step
        self._later = later
        self._waiting: dict[int, list[bytes]] = {}
        """By the index they follow, in order of arrival."""
        self._size = 0
        self._lowest: int | None = None
        """The lowest index that waited at the last check."""

    def take(self, message: bytes) -> None:
        """Pass a message on to raft, unless it is an append that has to wait for those before it."""
        if not message.startswith(_APPEND):
            self._step(message)
            return
        index = index_of(message)
        if index > self._last_index() and self._size + len(message) <= MOST_HELD:
            self._keep(index, message)
            return
        self._step(message)
        while self._waiting and (following := self._waiting.pop(self._last_index(), None)):
            self._release(following)

    def _keep(self, index: int, message: bytes) -> None:
        self._waiting.setdefault(index, []).append(message)
        self._size += len(message)
        if self._lowest is None:
            self._lowest = index
            self._later(PATIENCE, self._check_gap)

    def _release(self, messages: list[bytes]) -> None:
        """Pass appends on in the order in which they were sent, the reverse of their arrival."""
        for message in reversed(messages):
            self._size -= len(message)
            self._step(message)

    def _check_gap(self) -> None:
        """Wait on while the gap shrinks; otherwise give raft all that waits."""
        lowest = min(self._waiting, default=None)
        if lowest is not None and self._lowest is not None and lowest < self._lowest:
            self._lowest = lowest
            self._later(PATIENCE, self._check_gap)
            return
        self._lowest = None
        waiting, self._waiting = self._waiting, {}
        for index in sorted(waiting):
            self._release(waiting[index])
