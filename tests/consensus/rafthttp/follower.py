"""A minimal follower, which has the peer transport and enough Raft logic to follow a leader.

The follower has no disk and does not start elections.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pyetcd.api.http.peer_port import peer_site
from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.headers import MemberIdentity
from pyetcd.consensus.rafthttp.out_of_order_appends import AppendReorderBuffer
from pyetcd.consensus.rafthttp.shared_transport_state import TransportContext
from pyetcd.consensus.rafthttp.transport import Transport
from pyetcd.pb import raft_pb2
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.received_snapshot import ReceivedSnapshot
from pyetcd.storage.worker_thread import ThreadWorker
from pyetcd.transport.net.address import bind, parse_url
from pyetcd.transport.net.handshake_limiter import HandshakeQueue
from pyetcd.transport.net.listener import listen_on
from pyetcd.transport.net.reactor.reactor import LoopReactor
from pyetcd.transport.net.server_port import ProtocolDetection, TLSOptions
from pyetcd.transport.net.twisted_event_loop import ReactorLoop
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.contexts import ServerContexts
from pyetcd.transport.tls.listener_policy import Rejection, TLSPolicy
from pyetcd.transport.tls.settings import TLSInfo
from tests.plugins.cleanup import after_test


class RecordingLog:
    """A logger that records its messages."""

    def __init__(self) -> None:
        self.lines: list[tuple[str, dict[str, Any]]] = []

    def info(self, text: str, fields: Any = None, /, **extra: Any) -> None:
        self.lines.append((text, {**(fields or {}), **extra}))

    debug = warn = error = info

    def count(self, text: str) -> int:
        return sum(line == text for line, _ in self.lines)


class Status:
    """A partial StatusSource that provides only the values for ``/version``."""

    cluster_version = storage_version = "3.7.0"

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(name)


class Follower:
    """The member ``own``. ``others`` maps the IDs of the other members to their peer URLs."""

    def __init__(
        self, own: MemberIdentity, others: Mapping[int, str], folder: Path | None = None, tls: TLSInfo | None = None
    ) -> None:
        self.entries: dict[int, raft_pb2.Entry] = {}
        self.last = 0
        self.terms = {0: 0}
        self.commit = self.term = 0
        self.lost: list[int] = []
        self.ended: list[int] = []
        self.unsent: list[bytes] = []
        self.snapshots: list[tuple[int, bool]] = []
        self.removed_ids: set[int] = set()
        self.was_removed = False
        self.folder = str(folder)
        self._worker = ThreadWorker(asyncio.get_running_loop().call_soon_threadsafe, "disk")
        self.log = RecordingLog()
        self.reactor = LoopReactor(asyncio.get_running_loop())
        after_test.callback(self.reactor.close)
        self.refused = 0
        """The number of rejected appends since the first accepted append."""
        self.patient = False
        self._early = AppendReorderBuffer(lambda: self.last, self._step, self._later)
        dialer = Dialer(self.reactor, 60, None if tls is None else ClientContexts(tls))
        self.transport = Transport(TransportContext(own, self, dialer, self.log))
        self.rejected: list[Rejection] = []
        self.port = self._serve(own, None if tls is None else self._secured(tls))
        for id, url in others.items():
            self.transport.add_peer(id, [url])

    def _secured(self, tls: TLSInfo) -> TLSOptions:
        security = TLSPolicy(ServerContexts(tls, self.log), self.rejected.append, run_on_thread=lambda job, done: None)
        return TLSOptions(security, HandshakeQueue(ReactorLoop(self.reactor)))

    def _serve(self, own: MemberIdentity, secured: TLSOptions | None) -> Any:
        member: Any = SimpleNamespace(membership=Membership(MemoryBackend(), own.cluster_id))
        site = peer_site(member, Status(), own.version, self.log, self.transport, reactor=self.reactor)
        site.timeout = None
        listening = bind(parse_url(own.peer_urls[0]))
        return listen_on(
            listening, None, site, reactor=self.reactor, detection=ProtocolDetection.HTTP, tls_options=secured
        )

    def close(self) -> None:
        self.transport.close()
        self._worker.close()
        self.port.close_listener()
        self.port.abort()

    # -- the Raft interface of the transport ------------------------------------------------------------------------

    def received(self, sender: int, data: bytes) -> None:
        if self.patient and not self.last:
            self._step(data)  # The leader is still probing the log, and sends no entries until a probe is rejected.
        else:
            self._early.receive(data)

    def _later(self, seconds: float, call: Callable[[], None]) -> None:
        """Schedule a call. A ``patient`` follower waits 60 s, to tolerate a busy machine."""
        asyncio.get_running_loop().call_later(60 if self.patient else seconds, call)

    def _step(self, data: bytes) -> None:
        message = raft_pb2.Message.FromString(data)
        sender = getattr(message, "from")
        self.term = max(self.term, message.term)
        if message.type == raft_pb2.MsgHeartbeat:
            self.commit = max(self.commit, message.commit)
            self._send(sender, raft_pb2.MsgHeartbeatResp, context=message.context)
        elif message.type == raft_pb2.MsgApp:
            self._append(sender, message)
        elif message.type == raft_pb2.MsgSnap:
            self._restore(sender, message.snapshot)

    def snapshot_begins(self, message: bytes) -> ReceivedSnapshot:
        index = raft_pb2.Message.FromString(message).snapshot.metadata.index
        return ReceivedSnapshot(self.folder, index, FileOps(durable=False), self._worker)

    def peer_exited(self, id: int) -> None:
        self.ended.append(id)

    def undelivered(self, message: bytes) -> None:
        self.unsent.append(message)

    def unreachable(self, id: int) -> None:
        self.lost.append(id)

    def snapshot_sent(self, id: int, arrived: bool) -> None:
        self.snapshots.append((id, arrived))

    def is_removed(self, id: int) -> bool:
        return id in self.removed_ids

    def removed(self) -> None:
        self.was_removed = True

    # -- Raft logic ------------------------------------------------------------------------------------------------

    def _restore(self, sender: int, snapshot: raft_pb2.Snapshot) -> None:
        """Install a snapshot. The Raft log then begins after the snapshot's index."""
        index = snapshot.metadata.index
        self.entries.clear()
        self.last, self.terms = index, {index: snapshot.metadata.term}
        self._send(sender, raft_pb2.MsgAppResp, index=index)

    def _append(self, sender: int, message: raft_pb2.Message) -> None:
        if self.terms.get(message.index) != message.logTerm:
            self.refused += self.last > 0
            refused = {"index": message.index, "reject": True}
            self._send(sender, raft_pb2.MsgAppResp, **refused, rejectHint=self.last, logTerm=self.terms[self.last])
            return
        for entry in message.entries:
            self.entries[entry.Index], self.terms[entry.Index], self.last = entry, entry.Term, entry.Index
        self.commit = max(self.commit, min(message.commit, self.last))
        self._send(sender, raft_pb2.MsgAppResp, index=message.index + len(message.entries))

    def _send(self, to: int, kind: raft_pb2.MessageType, **fields: Any) -> None:
        message = raft_pb2.Message(type=kind, to=to, term=self.term, **fields)
        setattr(message, "from", self.transport.identity.id)
        self.transport.send([(to, kind, message.SerializeToString())])
