"""Makes a leader treat the contexts of ReadIndex requests as etcd 3.5 and 3.6 do.

pyetcd's Raft core appends a serial number to each context (raftcore/src/reads.rs).  A leader of etcd 3.6 copies the
context into its heartbeats unchanged.  It ignores a request whose context is still pending.  It counts a heartbeat
response for the pending request with that context, even if the response belongs to an earlier request.
"""

from __future__ import annotations

from collections.abc import Iterable

from pyetcd.pb import raft_pb2 as raftpb

_SERIAL_BYTES = 16


class RawReadContexts:
    """Rewrites the messages of one member so that the serial numbers have no effect on requests of other members."""

    def __init__(self) -> None:
        self._term = 0
        self._pending: set[bytes] = set()
        self._newest: dict[bytes, bytes] = {}  # maps each received context to that context with its latest serial

    def incoming(self, message: bytes) -> bytes | None:
        """Return the message for Raft, or None if the leader ignores the message."""
        if message[1] == raftpb.MsgReadIndex:
            context = raftpb.Message.FromString(message).entries[0].Data
            if context in self._pending:
                return None
            self._newest.setdefault(context, b"")
        elif message[1] == raftpb.MsgHeartbeatResp and self._pending:
            response = raftpb.Message.FromString(message)
            if (context := response.context[:-_SERIAL_BYTES]) in self._pending:
                response.context = self._newest[context]
                return response.SerializeToString()
        return message

    def outgoing(self, messages: Iterable[tuple[int, bytes]]) -> None:
        """Learn from the leader's messages which requests are pending."""
        for _, message in messages:
            if message[1] == raftpb.MsgHeartbeat:
                self._heartbeat(raftpb.Message.FromString(message))
            elif message[1] == raftpb.MsgReadIndexResp:
                self._pending.discard(raftpb.Message.FromString(message).entries[0].Data)

    def _heartbeat(self, heartbeat: raftpb.Message) -> None:
        if heartbeat.term != self._term:
            self._term, self._pending = heartbeat.term, set()
        if (context := heartbeat.context[:-_SERIAL_BYTES]) in self._newest:
            self._pending.add(context)
            self._newest[context] = heartbeat.context
