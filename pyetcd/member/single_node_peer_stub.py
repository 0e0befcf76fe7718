"""The peer interface (PeerAccess) that a single-node cluster uses until a second member is added."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.member.peer_interface import NoPeers


class SingleNodePeers(NoPeers):
    """The PeerAccess implementation for the member of a single-node cluster.

    Args:
        switch_to_multi_node: A function that switches the member to multi-node operation. This class calls it before a
            second member is added, and only once for concurrent MemberAdd requests. The function receives a callback,
            which it must call when the switch has succeeded or failed.
    """

    def __init__(self, switch_to_multi_node: Callable[[Callable[[], object]], object]) -> None:
        self._switch_to_multi_node = switch_to_multi_node
        self._waiting: list[Callable[[], object]] = []

    def prepare_member_add(self, on_done: Callable[[], object]) -> None:
        self._waiting.append(on_done)
        if len(self._waiting) == 1:
            self._switch_to_multi_node(self._switched)

    def _switched(self) -> None:
        waiting, self._waiting = self._waiting, []
        for on_done in waiting:
            on_done()
