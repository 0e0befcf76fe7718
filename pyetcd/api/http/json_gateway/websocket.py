"""WebSocket support for the JSON gateway under ``/v3/``.

The incoming WebSocket messages are treated as the body of a POST request. Each line of the response is sent as one
WebSocket message.

As in etcd, only the Watch and LeaseKeepAlive methods work over a WebSocket. Every other method waits for the end of the
request body before it responds. On a WebSocket, the body does not end until the connection closes.
"""

from __future__ import annotations

import base64
import hashlib
import re
from binascii import Error
from collections.abc import Callable

from pyetcd.api.http.json_gateway.request_body import RequestBody
from pyetcd.api.http.json_gateway.websocket_frames import (
    CLOSE,
    PING,
    PONG,
    TEXT,
    FrameReader,
    WebSocketError,
    close_frame,
    close_response,
    frame,
    frame_header,
)
from pyetcd.api.http.response_writer import (
    Request,
    Response,
    ResponseWriter,
    UpgradeChannel,
    UpgradeReceiver,
    http_error,
)

BeginCall = Callable[[Request, ResponseWriter], RequestBody | None]
"""Starts a call, or returns None if the request has been rejected."""
_ACCEPT_KEY = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_BEARER = "Bearer"
_COPIED_BYTES = 64 << 10  # A longer line is not copied, because other streams may share it.
_COOKIE = re.compile(r"(?:^|;)\s*token=\"?([^;\"]*)")


def is_upgrade_request(headers: dict[str, str]) -> bool:
    """Return whether a request asks for an upgrade to a WebSocket."""
    return _has_token(headers, "connection", "upgrade") and _has_token(headers, "upgrade", "websocket")


def _has_token(headers: dict[str, str], name: str, token: str) -> bool:
    return any(part.strip(" \t").lower() == token for part in headers.get(name, "").split(","))


def upgrade(begin_call: BeginCall, largest_body: int, request: Request, writer: ResponseWriter) -> None:
    """Complete the WebSocket handshake, or respond with an HTTP error if the handshake is invalid.

    After the handshake, the function ``begin_call`` starts the gRPC call that the WebSocket carries. ``largest_body``
    is the size limit for one incoming message, in bytes.
    """
    rejection = _handshake_error(request)
    if rejection is not None:
        writer.respond(rejection)
        return
    protocols = request.headers.get("sec-websocket-protocol", "")
    accept = hashlib.sha1((request.headers["sec-websocket-key"] + _ACCEPT_KEY).encode("latin-1")).digest()
    raw_headers = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    raw_headers += f"Sec-WebSocket-Accept: {base64.b64encode(accept).decode()}\r\n"
    if protocols.startswith(_BEARER):
        raw_headers += f"Sec-WebSocket-Protocol: {_BEARER}\r\n"
    socket = WebSocket(begin_call, largest_body, writer)
    socket.start(writer.upgrade(f"{raw_headers}\r\n".encode(), socket), _to_post_request(request))


def _handshake_error(request: Request) -> Response | None:
    code = 0
    if request.method != "GET":
        code = 405
    elif not _has_token(request.headers, "sec-websocket-version", "13") or not _is_key(request.headers):
        code = 400
    if not code:
        return None
    text = "Method Not Allowed" if code == 405 else "Bad Request"
    return http_error(code, text, **{"Sec-Websocket-Version": "13"})


def _is_key(headers: dict[str, str]) -> bool:
    try:
        key = headers.get("sec-websocket-key", "")
        return len(base64.b64decode(key.encode("latin-1"), validate=True)) == 16
    except Error:
        return False


def _to_post_request(request: Request) -> Request:
    """Convert a WebSocket handshake into the equivalent POST request for the JSON gateway.

    Only a few of the handshake's headers are copied to the POST request.
    """
    headers = {name: value for name, value in request.headers.items() if name in ("origin", "referer")}
    protocols = request.headers.get("sec-websocket-protocol", "")
    if protocols:
        _, comma, token = protocols.partition(f"{_BEARER},")
        headers["authorization"] = f"{_BEARER} {token.strip(' ')}" if comma else ""
    cookie = _COOKIE.search(request.headers.get("cookie", ""))
    if cookie is not None:
        headers["authorization"] = f"{_BEARER} {cookie[1]}"
    return Request("POST", request.path, request.query, headers)


class WebSocket:
    """A WebSocket connection that turns incoming frames into the request body, and responses into outgoing frames.

    Implements ResponseWriter and UpgradeReceiver.
    """

    def __init__(self, begin_call: BeginCall, largest_body: int, writer: ResponseWriter) -> None:
        self._begin_call = begin_call
        self._largest_body = largest_body
        self._reader = FrameReader(largest_body)
        self._request_body: RequestBody | None = None
        self._line = b""
        self._channel: UpgradeChannel
        self.peer = ""
        self.lost = False
        self.on_lost: Callable[[], object] | None = None
        self.on_end: Callable[[], object] | None = None  # a WebSocket cannot be half-closed
        self.on_drain: Callable[[], object] | None = None
        writer.on_lost = self.disconnected

    def start(self, channel: UpgradeChannel, request: Request) -> None:
        self._channel = channel
        self._request_body = self._begin_call(request, self)

    # -- UpgradeReceiver --------------------------------------------------------------------------------------------

    def received(self, data: bytes) -> None:
        self._reader.feed(data)
        try:
            while not self.lost and (found := self._reader.next()) is not None:
                self._handle_message(*found)
        except WebSocketError as fault:
            self._channel.write(close_frame(fault.code, fault.text))
            self._close()

    def _handle_message(self, kind: int, body: bytes) -> None:
        if kind == CLOSE:
            self._channel.write(close_response(body))
            self._close()
        elif kind == PING:
            self._channel.write(frame(PONG, body))
        elif kind != PONG and self._request_body is not None:
            self._request_body.feed(body + b"\n")
            if self._request_body.buffered > self._largest_body:
                raise WebSocketError(1009)

    def drained(self) -> None:
        if self.on_drain is not None:
            self.on_drain()

    def disconnected(self) -> None:
        self.lost = True
        on_lost = self.on_lost
        self.on_lost = self.on_drain = self.on_end = self._request_body = None  # These form reference cycles.
        if on_lost is not None:
            on_lost()

    # -- ResponseWriter ---------------------------------------------------------------------------------------------

    @property
    def pending(self) -> int:
        return self._channel.pending

    def respond(self, response: Response) -> None:
        self.write(response.body)
        self.end()

    def begin(self, code: int, headers: dict[str, str]) -> None:
        """Do nothing, because an HTTP status and headers cannot be sent after the WebSocket handshake."""

    def write(self, piece: bytes) -> None:
        """Send each nonempty line of the data as one WebSocket message."""
        if self.lost:
            return
        lines = piece.split(b"\n")
        lines[0] = self._line + lines[0]  # copies nothing if a line and its newline arrive separately
        self._line = lines.pop()
        for line in lines:
            if len(line) > _COPIED_BYTES:
                self._channel.write(frame_header(TEXT, len(line)))
                self._channel.write(line)
            elif line:
                self._channel.write(frame(TEXT, line))

    def end(self, trailers: dict[str, str] | None = None) -> None:
        """Close the connection without sending a close frame."""
        if not self.lost:
            self.write(b"\n")
            self._close()

    def abort(self) -> None:
        self._close()

    def add_headers(self, headers: dict[str, str]) -> None: ...

    def close_after(self) -> None:
        """Do nothing. A WebSocket connection carries only one response, and always closes after that response."""

    def upgrade(self, raw_headers: bytes, receiver: UpgradeReceiver) -> UpgradeChannel:
        raise RuntimeError("the connection has already been upgraded to a WebSocket")

    def _close(self) -> None:
        self._channel.close()
        self.disconnected()
