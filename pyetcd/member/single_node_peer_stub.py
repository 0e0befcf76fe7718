"""The peer interface (PeerAccess) that a single-node cluster uses until a second member is added."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.member.peer_interface import NoPeers


class SingleNodePeers(NoPeers):
    """The PeerAccess implementation for a member that is alone in its cluster.

    Args:
        grow: A function that switches the member to multi-node operation. This class calls it before a second member is
            added, and only once for concurrent MemberAdd requests. The function receives a callback, which it must call
            when the switch has succeeded or failed.
    """

    def __init__(self, grow: Callable[[Callable[[], object]], object]) -> None:
        self._grow = grow
        self._waiting: list[Callable[[], object]] = []

    def welcome(self, then: Callable[[], object]) -> None:
        self._waiting.append(then)
        if len(self._waiting) == 1:
            self._grow(self._grown)

    def _grown(self) -> None:
        waiting, self._waiting = self._waiting, []
        for then in waiting:
            then()
