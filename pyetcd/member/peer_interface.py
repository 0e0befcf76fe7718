"""The interface through which a member communicates with its peers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from pyetcd.errors import EtcdError, NotPrimaryLessor


class Reply(NamedTuple):
    """An HTTP response."""

    status: int
    body: bytes


OnPeerResponse = Callable[[Reply | EtcdError], object]
"""A callback that receives an HTTP response, or the error that prevented the response."""


class PeerAccess(Protocol):
    """The interface through which a member sends messages to its peers and notifies the peer transport of changes."""

    def send(self, messages: list[tuple[int, bytes]]) -> object:
        """Send encoded raftpb.Message values. Each item is a pair of the recipient's ID and the message."""

    def members_changed(self) -> object:
        """Update the peer connections after a membership change."""

    def leader_changed(self) -> object:
        """Handle a change of the leader (``Member.leader``)."""

    def prepare_member_add(self, on_done: Callable[[], object]) -> object:
        """Prepare this member to communicate with a member that is about to be added.

        The callback ``on_done`` runs afterward, even if the preparation fails.
        """

    def active_for(self, member: int) -> float:
        """Return the seconds for which ``member`` has been reachable, or 0 if it is unreachable."""

    def install(self, snapshot: bytes, done: Callable[[BaseException | None], object]) -> object:
        """Replace this member's state with the database that was received in a Raft snapshot.

        ``snapshot`` is the encoded raftpb.Snapshot message that arrived with the database.
        """

    def post_to_leader(
        self, path: str, body: bytes, on_response: OnPeerResponse, headers: Mapping[str, str] | None = None
    ) -> Callable[[], None] | None:
        """POST to the leader's peer port. Retry until there is a final response or the request timeout has passed.

        Return a function that cancels the request, or None if the request cannot be canceled.
        """


class NoPeers:
    """The PeerAccess implementation for a single node, which has no peers to communicate with."""

    def send(self, messages: list[tuple[int, bytes]]) -> None: ...
    def members_changed(self) -> None: ...
    def leader_changed(self) -> None: ...

    def prepare_member_add(self, on_done: Callable[[], object]) -> None:
        on_done()

    def active_for(self, member: int) -> float:
        return 0.0

    def install(self, snapshot: bytes, done: Callable[[BaseException | None], object]) -> None:
        """Do nothing, because a single node receives no snapshots."""

    def post_to_leader(
        self, path: str, body: bytes, on_response: OnPeerResponse, headers: Mapping[str, str] | None = None
    ) -> None:
        """Call ``on_response`` with a NotPrimaryLessor error, because a single node has no other member to ask."""
        on_response(NotPrimaryLessor())
