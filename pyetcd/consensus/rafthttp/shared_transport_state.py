"""The objects and interfaces that all peer connections of this member share."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Protocol

from pyetcd.base.log_interface import LineLog
from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.headers import MemberIdentity


class SnapshotSink(Protocol):
    """The interface of a writer that stores the database file of an incoming snapshot.

    The module ``storage.received_snapshot`` implements this interface.
    """

    def write(self, block: bytes) -> object: ...

    def ready(self, resume: Callable[[], object]) -> bool:
        """Return whether this sink can accept more blocks now.

        If the result is False, the sink calls ``resume`` as soon as it can accept blocks again.
        """

    def finish(self, done: Callable[[BaseException | None], object]) -> object:
        """Mark the snapshot as complete.

        The callback ``done`` receives None once the snapshot is on disk, or the exception if the write fails.
        """

    def abort(self) -> object:
        """Discard the incomplete snapshot."""


class Raft(Protocol):
    """The interface through which the transport passes incoming messages and delivery reports to the local member."""

    def received(self, sender: int, message: bytes) -> object:
        """Process an encoded raftpb.Message from the member ``sender``.

        If this method raises an exception, the transport closes the connection on which the message arrived.
        """

    def snapshot_begins(self, message: bytes) -> SnapshotSink:
        """Begin receiving a snapshot, and return the writer that stores the snapshot's database.

        ``message`` is the Raft message (MsgSnap) that precedes the database. Once the database is on disk, the
        transport passes that message to ``Raft.received``.

        An implementation rejects the snapshot by raising OSError. The transport sends the text of the exception to the
        sender.
        """

    def peer_exited(self, id: int) -> object:
        """Record that a member's process has exited. The member may restart."""

    def undelivered(self, message: bytes) -> object:
        """Report a message that was not sent because the peer refused the connection."""

    def unreachable(self, id: int) -> object:
        """Record that a message to the member ``id`` was lost."""

    def snapshot_sent(self, id: int, arrived: bool) -> object: ...

    def is_removed(self, id: int) -> bool: ...

    def removed(self) -> object:
        """Handle a peer's report that this member has been removed from the cluster."""


class TransportContext(NamedTuple):
    """The objects that every peer connection needs.

    Attributes:
        identity: This member's identity.
        raft: The receiver of incoming messages and of reports about lost messages.
        dialer: The object that opens connections to peers.
    """

    identity: MemberIdentity
    raft: Raft
    dialer: Dialer
    log: LineLog
