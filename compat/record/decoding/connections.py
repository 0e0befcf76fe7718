"""Split the proxy's copy of the traffic by connection, and pass each connection's bytes to an HTTP decoder."""

from __future__ import annotations

import json

from pyetcd.traffic_recording.block_encoder import CallLog
from pyetcd.transport.http2.frames import PREFACE

from ..console_output import Warnings
from ..traffic_tap import CONNECTED, DISCONNECTED, EVENT, FROM_MEMBER, STOPPED
from .http1 import NOT_HTTP, Http1Connection
from .http2 import Http2Connection
from .rpc_recorder import Peer, Sink, Undecodable

TLS_HANDSHAKE = b"\x16"
MAX_EARLY_BYTES = 1 << 16


class Decoder:
    """The decoder for the traffic of all client connections.

    If the traffic of one connection cannot be decoded, the other connections are still recorded.

    Attributes:
        end_status: None while the recording continues. After the proxy has ended the recording, the value is the tuple
            (reason for ending, whether the recording is complete).
    """

    def __init__(self, log: CallLog, warnings: Warnings) -> None:
        self.sink = Sink(log, warnings)
        self.end_status: tuple[str, bool] | None = None
        self._connections: dict[int, _Connection] = {}
        self._unparsed = bytearray()

    def feed(self, data: bytes) -> None:
        unparsed, offset = self._unparsed, 0
        unparsed += data
        while len(unparsed) - offset >= EVENT.size:
            kind, number, time, size = EVENT.unpack_from(unparsed, offset)
            start = offset + EVENT.size
            if start + size > len(unparsed):
                break
            offset, self.sink.now = start + size, time
            self._event(kind, number, bytes(unparsed[start:offset]))
        del unparsed[:offset]

    def close(self) -> None:
        """Record the requests that are still in flight."""
        while self._connections:
            self._connections.popitem()[1].close()

    def _event(self, kind: int, number: int, data: bytes) -> None:
        if kind == CONNECTED:
            self._connections[number] = _Connection(self.sink, Peer(**json.loads(data)))
        elif kind == STOPPED:
            reason, complete = json.loads(data)
            self.end_status = reason, complete
        elif connection := self._connections.get(number):
            if kind != DISCONNECTED:
                try:
                    connection.feed(data, kind == FROM_MEMBER)
                    return
                except Undecodable as problem:
                    reason = str(problem)
                except Exception as problem:  # The exception's message could quote a secret.
                    reason = f"decoding a connection failed with {type(problem).__name__}"
                self.sink.record_undecoded(connection.peer.client, reason)
            self._connections.pop(number).close()


class _Connection:
    """The decoder for one connection, which detects HTTP/1 or HTTP/2 from the client's first bytes.

    Data from the server is buffered until the protocol is known, because an HTTP/2 server can send its settings first.
    """

    def __init__(self, sink: Sink, peer: Peer) -> None:
        self.peer = peer
        self._sink = sink
        self._early = [b"", b""]
        self._protocol: Http1Connection | Http2Connection | None = None

    def feed(self, data: bytes, is_response: bool) -> None:
        if self._protocol is not None:
            self._protocol.feed(data, is_response)
            return
        self._early[is_response] += data
        request, response = self._early
        if request.startswith(PREFACE):
            self._protocol, request = Http2Connection(self._sink, self.peer), request[len(PREFACE) :]
        elif request.startswith(TLS_HANDSHAKE):
            raise Undecodable(
                "a client uses TLS, but the proxy has no certificate and cannot decode the traffic. Pass --cert-file "
                "and --key-file"
            )
        elif len(response) > MAX_EARLY_BYTES or not (request[:1].isupper() or not request):
            raise Undecodable(NOT_HTTP)
        elif PREFACE.startswith(request):
            return
        else:
            self._protocol = Http1Connection(self._sink, self.peer)
        self._early.clear()
        self._protocol.feed(request, False)
        self._protocol.feed(response, True)

    def close(self) -> None:
        if self._protocol is not None:
            self._protocol.close()
