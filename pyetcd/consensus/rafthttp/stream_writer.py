"""Writes a Raft message stream to a peer. A stream is an unbounded response to the peer's GET request."""

from __future__ import annotations

from typing import Final, Protocol

from pyetcd.consensus.rafthttp.chunked_encoding import LAST_CHUNK, chunk
from pyetcd.consensus.rafthttp.peer_status import PeerStatus
from pyetcd.consensus.rafthttp.stream_codecs import APPEND_HEARTBEAT, MESSAGE_HEARTBEAT, encode_append, encode_message

MAX_PENDING_BYTES: Final = 64 << 20
"""The maximum bytes buffered for a slow peer. etcd buffers 4096 messages of any size."""
HEARTBEAT_INTERVAL: Final = 5 / 3
"""Seconds between two heartbeats of a stream."""
_MAX_STALLED_HEARTBEATS: Final = 3


class Channel(Protocol):
    """The interface of the connection to which a StreamWriter writes a Raft message stream."""

    @property
    def pending(self) -> int:
        """The number of bytes that are still buffered because the peer has not read them."""

    def write(self, data: bytes) -> None: ...

    def close(self) -> None:
        """Close the stream once everything is written."""

    def abort(self) -> None: ...


class StreamWriter:
    """Sends this member's Raft messages to one peer over one stream.

    ``kind`` is the type of the stream: "msgapp" for append messages only, or "message" for any Raft message.
    """

    def __init__(self, kind: str, channel: Channel, status: PeerStatus) -> None:
        self.kind = kind
        self._channel = channel
        self._status = status
        appends = kind == "msgapp"
        self._encode = encode_append if appends else encode_message
        self._heartbeat = chunk(APPEND_HEARTBEAT if appends else MESSAGE_HEARTBEAT)
        self._written = 0
        self._taken = 0
        self._silent = 0

    def write(self, message: bytes) -> bool:
        """Send a message. Return False if the message is dropped because the buffer is full."""
        if self._channel.pending > MAX_PENDING_BYTES:
            return False
        data = chunk(self._encode(message))
        self._written += len(data)
        self._channel.write(data)
        self._status.sent_bytes += len(message)
        return True

    def send_heartbeat(self) -> None:
        """Send a heartbeat on the stream.

        If data is buffered and the peer has read none of it for three heartbeat intervals, abort the connection
        instead.
        """
        pending = self._channel.pending
        taken = self._written - pending
        self._silent = self._silent + 1 if pending and taken == self._taken else 0
        self._taken = taken
        if self._silent == _MAX_STALLED_HEARTBEATS:
            self._channel.abort()
        else:
            self._written += len(self._heartbeat)
            self._channel.write(self._heartbeat)

    def close(self) -> None:
        """Close the stream gracefully."""
        self._channel.write(LAST_CHUNK)
        self._channel.close()
