"""Restores the log order of the leader's append messages (MsgApp) if they arrive out of order.

etcd 3.7 sends the append messages of a batch in reverse order. Raft rejects a message that arrives too early, and the
leader then has to send the entries again. This module therefore holds back each early message until the preceding
entries have arrived.

For example, suppose that a follower is 12 MB behind and each message holds one megabyte. The leader needs 13 messages
with this module, and 80 messages without it (docs/protocol/peers.md#faults-of-official-peers).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.consensus.rafthttp.message import previous_index

_APPEND: Final = b"\x08\x03"
MAX_HELD_BYTES: Final = 64 << 20
"""The maximum bytes of held appends. Further appends go to Raft, which rejects them."""
GAP_TIMEOUT: Final = 0.05
"""Seconds to wait for the next missing append before all held appends are passed to Raft.

The missing appends may never arrive. For example, a leader that is only probing the log repeats the same index.
"""


class AppendReorderBuffer:
    """A buffer between the transport and Raft that holds out-of-order append messages until the earlier ones arrive.

    Args:
        last_index: A function that returns the last index of the Raft log. The result must include an append as soon as
            Raft has accepted the append.
        step: A function that passes a message to Raft.
        later: A function that schedules a callback after a delay in seconds.
    """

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
        """The held appends by their preceding index, in order of arrival."""
        self._size = 0
        self._lowest: int | None = None
        """The lowest preceding index among the held appends at the last check."""

    def receive(self, message: bytes) -> None:
        """Pass a message to Raft. An append that arrives too early is buffered until the preceding entries arrive."""
        if not message.startswith(_APPEND):
            self._step(message)
            return
        index = previous_index(message)
        if index > self._last_index() and self._size + len(message) <= MAX_HELD_BYTES:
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
            self._later(GAP_TIMEOUT, self._check_gap)

    def _release(self, messages: list[bytes]) -> None:
        """Pass buffered append messages to Raft, in reverse order of arrival."""
        # Reversing restores the order of the log, because etcd 3.7 sends the appends of a batch in reverse order
        # (docs/protocol/peers.md#faults-of-official-peers).
        for message in reversed(messages):
            self._size -= len(message)
            self._step(message)

    def _check_gap(self) -> None:
        """Decide whether to keep waiting for the missing append messages that precede the buffered messages.

        If the lowest buffered index has decreased since the last check, the missing messages are still arriving, so
        schedule another check. Otherwise, stop waiting and pass all buffered messages to Raft.
        """
        lowest = min(self._waiting, default=None)
        if lowest is not None and self._lowest is not None and lowest < self._lowest:
            self._lowest = lowest
            self._later(GAP_TIMEOUT, self._check_gap)
            return
        self._lowest = None
        waiting, self._waiting = self._waiting, {}
        for index in sorted(waiting):
            self._release(waiting[index])
