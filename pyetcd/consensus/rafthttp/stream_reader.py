"""Reads a Raft message stream from a peer.

A stream is an unbounded response to a GET request. The request is repeated whenever the stream ends.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol
from twisted.internet.task import deferLater

from pyetcd.consensus.rafthttp.chunked_encoding import Unchunker
from pyetcd.consensus.rafthttp.headers import CLUSTER_MISMATCH, INCOMPATIBLE, REMOVED, supports_streams
from pyetcd.consensus.rafthttp.http_client import (
    PROGRESS_TIMEOUT,
    HTTPResponse,
    encode_request_headers,
    parse_response_headers,
)
from pyetcd.consensus.rafthttp.peer_exit_detection import PeerExitDetector
from pyetcd.consensus.rafthttp.peer_status import PeerStatus
from pyetcd.consensus.rafthttp.read_buffer import Decoder, ReadBuffer
from pyetcd.consensus.rafthttp.shared_transport_state import TransportContext
from pyetcd.consensus.rafthttp.stream_codecs import decode_appends, decode_messages
from pyetcd.consensus.rafthttp.urls import Urls
from pyetcd.transport.net.disconnect_reason import describe_cause
from pyetcd.transport.net.twisted_event_loop import Reactor, cancel

REDIAL = 0.1
"""The minimum seconds between attempts. As in etcd, the first attempt after a long-lived stream is immediate."""
_MAX_HEADER_BYTES = 1 << 16
NAMES = {"msgapp": "stream MsgApp v2", "message": "stream Message"}
"""The stream names that etcd uses in its log."""
_IGNORED = {
    CLUSTER_MISMATCH.text: "cluster ID mismatch",
    INCOMPATIBLE.text: "server version incompatibility",
}


class StreamRejected(ConnectionError):
    """The peer responded with an error instead of a stream."""

    def __init__(self, response: HTTPResponse, text: str) -> None:
        super().__init__(text)
        self.removed = response.status == REMOVED.status
        self.cluster_id = response.headers.get("x-etcd-cluster-id", "")


class StreamResponseReader(Protocol):
    """Reads the HTTP response that carries a Raft message stream.

    The Deferred ``ended`` fires with None if the peer closes the stream. If the stream ends in any other way, the
    Deferred fails with the reason.
    """

    transport: Any

    def __init__(
        self, reactor: Reactor, decoder: Decoder, established: Callable[[], object], status: PeerStatus
    ) -> None:
        self._reactor = reactor
        self.ended: Deferred[None] = Deferred()
        self._established = established
        self._status = status
        self._feed = ReadBuffer(decoder).feed
        self._unchunk: Callable[[bytes], bytes] | None = None
        self._header_buffer = b""
        self._received = False

    def connectionMade(self) -> None:
        self._watch = self._reactor.callLater(PROGRESS_TIMEOUT, self._check)

    def dataReceived(self, data: bytes) -> None:
        self._received = True
        try:
            data = self._read_headers(data) if self._unchunk is None else self._unchunk(data)
            if data:
                self._status.received_bytes += len(data)
                self._feed(data)
        except (ValueError, ConnectionError) as error:
            self._end(error)

    def connectionLost(self, reason: Any = None) -> None:
        cause = describe_cause(reason)
        self._end(ConnectionError(cause) if cause else None)

    def _read_headers(self, data: bytes) -> bytes:
        """Read the response headers, and return the part of the body that arrived with them."""
        self._header_buffer += data
        raw_headers, end, body = self._header_buffer.partition(b"\r\n\r\n")
        if not end:
            if len(raw_headers) > _MAX_HEADER_BYTES:
                raise ValueError("malformed HTTP response")
            return b""
        self._header_buffer = b""
        response = parse_response_headers(raw_headers)
        if response.status != 200:
            raise StreamRejected(response, body.decode("latin-1").strip() or f"unhandled status {response.status}")
        if not supports_streams(response.headers):
            raise ConnectionError("unsupported stream type")
        chunked = response.headers.get("transfer-encoding") == "chunked"
        self._unchunk = Unchunker().feed if chunked else bytes
        self._established()
        return self._unchunk(body)

    def _check(self) -> None:
        """Close the stream if nothing has arrived since the last check."""
        # Even an idle peer sends heartbeats, so silence means that the peer or the connection has failed.
        if self._received:
            self._received = False
            self._watch = self._reactor.callLater(PROGRESS_TIMEOUT, self._check)
        else:
            self._end(TimeoutError("i/o timeout"))

    def _end(self, reason: Exception | None) -> None:
        cancel(self._watch)
        if not self.ended.called:
            if reason is None:
                self.ended.callback(None)
            else:
                self.ended.errback(reason)
        self.transport.loseConnection()


class StreamReader:
    """Reads one stream of Raft messages from a peer, and reconnects if the stream ends.

    ``kind`` is the type of the stream: "msgapp" for append messages only, or "message" for any Raft message.
    """

    def __init__(
        self, context: TransportContext, kind: str, status: PeerStatus, urls: Urls, exit_detector: PeerExitDetector
    ) -> None:
        self._context = context
        self._kind = kind
        self._status = status
        self._urls = urls
        self._exit_detector = exit_detector
        self._established = False
        self._last_error = ""

        def deliver(message: bytes) -> object:
            # Looked up on each call, so that a test can partition the member by replacing the method.
            return context.raft.received(status.id, message)

        self._decoder: Callable[[], Decoder] = (
            partial(decode_appends, deliver, context.identity.id, status.id)
            if kind == "msgapp"
            else partial(decode_messages, deliver)
        )

    async def run(self) -> None:
        """Keep a stream open until this coroutine is canceled or the peer reports that this member was removed."""
        while True:
            url, start_time = self._urls.current, time.monotonic()
            try:
                await self._read(url)
            except (OSError, ValueError) as error:
                if isinstance(error, StreamRejected) and error.removed:
                    self._context.raft.removed()
                    return
                self._failed(url, error)
            if self._established:
                self._established = False
                self._exit_detector.stream_ends()
                self._log_event(self._context.log.warn, "lost TCP streaming connection with remote peer")
            await deferLater(self._context.dialer.reactor, max(start_time + REDIAL - time.monotonic(), 0))

    async def _read(self, url: str) -> None:
        identity, dialer = self._context.identity, self._context.dialer
        response = await dialer.connect(
            url, StreamResponseReader(dialer.reactor, self._decoder(), self._begins, self._status)
        )
        try:
            path = f"/raft/stream/{self._kind}/{identity.id:x}"
            response.transport.write(
                encode_request_headers("GET", url, path, identity.request_headers(self._status.id))
            )
            await response.ended
        finally:
            response.transport.abortConnection()

    def _begins(self) -> None:
        self._established = True
        self._last_error = ""
        self._status.activate()
        self._exit_detector.stream_begins()
        self._log_event(self._context.log.info, "established TCP streaming connection with remote peer")

    def _failed(self, url: str, error: Exception) -> None:
        """Record a failed attempt to read the stream.

        If the peer rejected the request because of a cluster ID mismatch or an incompatible version, also log a
        warning. Consecutive rejections for the same reason produce only one such warning.
        """
        self._urls.failed(url)
        if isinstance(error, ConnectionRefusedError):
            self._exit_detector.connection_refused(url)
        self._status.deactivate(f"read {NAMES[self._kind]}", error)
        error_text = _IGNORED.get(str(error), "")
        if error_text and error_text != self._last_error:
            self._log_event(
                self._context.log.warn,
                f"request sent was ignored by remote peer due to {error_text}",
                local_member_cluster_id=f"{self._context.identity.cluster_id:x}",
                remote_peer_cluster_id=error.cluster_id if isinstance(error, StreamRejected) else "",
                error=str(error),
            )
        self._last_error = error_text

    def _log_event(self, write: Callable[..., None], text: str, **fields: str) -> None:
        write(
            text,
            stream_reader_type=NAMES[self._kind],
            local_member_id=f"{self._context.identity.id:x}",
            remote_peer_id=f"{self._status.id:x}",
            **fields,
        )
