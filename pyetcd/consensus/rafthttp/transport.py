"""The peer transport, which sends messages to the other members and handles their requests.

The transport runs on the server's event loop. Each peer has its own connections and bounded queues, so a slow or failed
peer does not affect the others. Messages that do not fit into a queue are dropped, which Raft tolerates.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterable, Iterable, Mapping, Sequence

from pyetcd.consensus.rafthttp.cluster_mismatch import MismatchLog
from pyetcd.consensus.rafthttp.headers import (
    CLUSTER_MISMATCH,
    REMOVED,
    TABLES_HEADER,
    UNKNOWN_SENDER,
    PeerRejection,
    StreamRequest,
    parse_id,
    parse_sender,
    validate_stream_request,
)
from pyetcd.consensus.rafthttp.incoming_snapshot import UNKNOWN_SENDER_ID, IncomingSnapshot
from pyetcd.consensus.rafthttp.message import read_header
from pyetcd.consensus.rafthttp.peer import Peer
from pyetcd.consensus.rafthttp.peer_status import PeerStatus, TransferCounters
from pyetcd.consensus.rafthttp.shared_transport_state import TransportContext
from pyetcd.consensus.rafthttp.stream_writer import HEARTBEAT_INTERVAL, Channel, StreamWriter
from pyetcd.transport.net.twisted_event_loop import cancel

MAX_REMOTES = 64
"""The maximum number of peers that are tracked although they are not in the membership.

The limit is needed because anyone who knows the cluster ID, which is not a secret, can claim to be such a peer.
"""
MALFORMED = PeerRejection(400, "error unmarshalling raft message")
MISDIRECTED = PeerRejection(500, "error processing raft message")


class Transport:
    """Carries Raft messages to and from the other members.

    Attributes:
        peers: The Peer object for each other member, by member ID.
        removed_peers: The PeerStatus objects of removed peers. They are kept so that their counters stay in the
            metrics.
    """

    def __init__(self, context: TransportContext) -> None:
        self.peers: dict[int, Peer] = {}
        self.removed_peers: list[PeerStatus] = []
        self.undecodable_snapshots = TransferCounters()
        self.rejected_snapshots = 0
        """The number of snapshots that were rejected before their body was read."""
        self.identity = context.identity
        self._context = context
        self._reactor = context.dialer.reactor
        self._mismatches = MismatchLog(context.log)
        self._unreachable: set[int] = set()
        self._closed = False
        self._beat = self._reactor.callLater(HEARTBEAT_INTERVAL, self._send_heartbeats)

    # -- membership ------------------------------------------------------------------------------------------------

    def add_peer(self, id: int, urls: Sequence[str]) -> None:
        """Connect to a member that is in the local member list.

        If the transport already knows the member from an incoming request (see ``add_remote``), this method reuses the
        existing Peer object.
        """
        known = self.peers.get(id)
        if known is None:
            self._add(id, urls, remote=False)
        elif known.remote:
            known.become_member(urls)
            self._log_peer_event("added remote peer", id, urls)

    def add_remote(self, id: int, urls: Sequence[str]) -> None:
        """Register a peer that is not in the local member list yet, so that messages can be sent to the peer."""
        remotes = sum(peer.remote for peer in self.peers.values())
        if id not in self.peers and id != self.identity.id and remotes < MAX_REMOTES and not self._closed:
            self._add(id, urls, remote=True)

    def update_peer(self, id: int, urls: Sequence[str]) -> None:
        """Use these URLs for new connections to the peer ``id``. Existing connections stay open."""
        if self.peers[id].urls.replace(urls):
            self._log_peer_event("updated remote peer", id, urls)

    def remove_peer(self, id: int) -> None:
        peer = self.peers.pop(id)
        peer.close()
        peer.status.active_since = None
        self.removed_peers.append(peer.status)
        self._log_peer_event("removed remote peer", id)

    def close(self) -> None:
        """Close all connections and streams to the peers.

        Messages that arrive on the peer port after this call are still passed to Raft.
        """
        cancel(self._beat)
        self._closed = True
        for peer in self.peers.values():
            peer.close()
        self.peers.clear()

    # -- out -------------------------------------------------------------------------------------------------------

    def send(self, messages: Iterable[tuple[int, int, bytes]]) -> None:
        """Send each ``(recipient ID, message type, raftpb.Message)`` tuple. Messages to unknown members are dropped."""
        peers = self.peers
        for to, kind, message in messages:
            peer = peers.get(to)
            if peer is not None:
                peer.send(kind, message)

    def send_snapshot(self, to: int, message: bytes, database: AsyncIterable[bytes]) -> None:
        """Send a snapshot to the member ``to``.

        The transport later reports success or failure by calling ``Raft.snapshot_sent``.
        """
        peer = self.peers.get(to)
        if peer is None:
            self._reactor.callLater(0, self._context.raft.snapshot_sent, to, False)
        else:
            peer.send_snapshot(message, database)

    # -- in --------------------------------------------------------------------------------------------------------

    def validate_stream(self, path: str, headers: Mapping[str, str]) -> StreamRequest | PeerRejection:
        """Validate a peer's request to open a Raft message stream.

        Return the parsed request if it is valid, and otherwise the error response to send. Raises ValueError if a
        version header is malformed. The caller must then close the connection without a response.
        """
        validated = validate_stream_request(path, headers, self.identity, self)
        if validated == UNKNOWN_SENDER:
            self._register_sender(headers)
        elif validated == CLUSTER_MISMATCH:
            self._mismatches.rejected(self.identity, headers)
        elif validated == REMOVED:
            ids = {"local-member-id": f"{self.identity.id:x}", "remote-peer-id-from": path.rpartition("/")[2]}
            self._context.log.warn("rejected stream from remote peer because it was removed", ids)
        self._record_table_support(headers)
        return validated

    def open_stream(self, request: StreamRequest, channel: Channel) -> StreamWriter:
        """Start streaming Raft messages over ``channel`` to the peer that sent ``request``.

        The stream stays open until ``close_stream`` is called.
        """
        peer = self.peers[request.sender]
        writer = StreamWriter(request.kind, channel, peer.status)
        peer.attach(writer)
        return writer

    def close_stream(self, request: StreamRequest, writer: StreamWriter) -> None:
        """Remove the stream of a peer that has disconnected."""
        peer = self.peers.get(request.sender)
        if peer is not None:
            peer.detach(writer)

    def validate_message(self, headers: Mapping[str, str]) -> PeerRejection | None:
        """Check the headers of a POST request that carries one Raft message.

        Return None if the headers are acceptable, and otherwise the error response to send. Raises ValueError if a
        version header is malformed. The caller must then close the connection without a response.
        """
        rejection = self.identity.check_request(headers)
        if rejection is None:
            self._register_sender(headers)
            self._record_table_support(headers)
        elif rejection == CLUSTER_MISMATCH:
            self._mismatches.rejected(self.identity, headers)
        return rejection

    def receive_message(self, message: bytes) -> PeerRejection | None:
        """Pass the message from the body of a POST request to Raft, and return None.

        If the message is malformed, is addressed to another member or comes from a removed member, return the error
        response instead.
        """
        try:
            header = read_header(message)
        except ValueError:
            return MALFORMED
        if header.to != self.identity.id or self.is_removed(header.sender):
            return MISDIRECTED
        peer = self.peers.get(header.sender)
        if peer is not None:
            peer.status.received_bytes += len(message)
        self._context.raft.received(header.sender, message)
        return None

    def receive_snapshot(self, headers: Mapping[str, str]) -> IncomingSnapshot:
        """Return the object that receives the body of a snapshot request.

        Raises ValueError if a version header is malformed. The caller must then close the connection without a
        response.
        """
        rejection = self.validate_message(headers)
        self.rejected_snapshots += rejection is not None
        return IncomingSnapshot(self._context.raft, rejection, self._received_snapshots)

    def is_removed(self, id: int) -> bool:
        return self._context.raft.is_removed(id)

    def has_peer(self, id: int) -> bool:
        peer = self.peers.get(id)
        return peer is not None and not peer.remote

    # -- internals -------------------------------------------------------------------------------------------------

    def _add(self, id: int, urls: Sequence[str], *, remote: bool) -> None:
        status = PeerStatus(id, self._context.log, time.monotonic)
        self.peers[id] = Peer(self._context, status, urls, lambda: self._lost(id), remote=remote)
        self._log_peer_event("added new remote peer" if remote else "added remote peer", id, urls)

    def _received_snapshots(self, sender: int) -> TransferCounters:
        if sender == UNKNOWN_SENDER_ID:
            return self.undecodable_snapshots
        peer = self.peers.get(sender)
        return TransferCounters() if peer is None else peer.status.received_snapshots

    def _register_sender(self, headers: Mapping[str, str]) -> None:
        sender = parse_sender(headers)
        if sender is not None and not self.is_removed(sender[0]):
            self.add_remote(*sender)

    def _record_table_support(self, headers: Mapping[str, str]) -> None:
        peer = self.peers.get(parse_id(headers.get("x-server-from", "")) or 0)
        if peer is not None:
            peer.accepts_tables = (
                bool(self.identity.table_format) and headers.get(TABLES_HEADER.lower()) == self.identity.table_format
            )

    def _lost(self, id: int) -> None:
        """Schedule a report to Raft that messages to the peer ``id`` were lost.

        The report is made in a later event loop iteration, because this method can be called while Raft is sending
        messages. Several losses for the same peer result in a single report.
        """
        if not self._unreachable:
            self._reactor.callLater(0, self._report)
        self._unreachable.add(id)

    def _report(self) -> None:
        lost, self._unreachable = self._unreachable, set()
        for id in lost & self.peers.keys():
            self._context.raft.unreachable(id)

    def _send_heartbeats(self) -> None:
        self._beat = self._reactor.callLater(HEARTBEAT_INTERVAL, self._send_heartbeats)
        for peer in self.peers.values():
            peer.send_heartbeats()

    def _log_peer_event(self, text: str, id: int, urls: Sequence[str] = ()) -> None:
        fields = {"remote-peer-urls": list(urls)} if urls else {}
        own = f"{self.identity.id:x}"
        self._context.log.info(text, {"local-member-id": own, "remote-peer-id": f"{id:x}", **fields})
