"""Server-side WebSocket framing (RFC 6455).

The error messages match those of gorilla/websocket, the Go library that etcd uses.
"""

from __future__ import annotations

import struct

TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
_CONTINUATION = 0
_LARGEST_CONTROL = 125
_CLOSE_CODES = frozenset((1000, 1001, 1002, 1003, 1007, 1008, 1009, 1010, 1011, 1012, 1013))


class WebSocketError(Exception):
    """A protocol violation by the client. ``code`` and ``text`` are sent in the close frame."""

    def __init__(self, code: int, text: str = "") -> None:
        super().__init__(text)
        self.code = code
        self.text = text


def frame(kind: int, body: bytes) -> bytes:
    """Return one unfragmented WebSocket frame."""
    return frame_header(kind, len(body)) + body


def frame_header(kind: int, size: int) -> bytes:
    if size < 126:
        return struct.pack("!BB", 0x80 | kind, size)
    if size < 1 << 16:
        return struct.pack("!BBH", 0x80 | kind, 126, size)
    return struct.pack("!BBQ", 0x80 | kind, 127, size)


def close_frame(code: int, text: str) -> bytes:
    return frame(CLOSE, (struct.pack("!H", code) + text.encode())[:_LARGEST_CONTROL])


def close_response(body: bytes) -> bytes:
    """Return the response to a close frame with this body. Raises WebSocketError if the body is invalid."""
    if len(body) < 2:
        return frame(CLOSE, b"")
    code = int.from_bytes(body[:2], "big")
    if code not in _CLOSE_CODES and not 3000 <= code < 5000:
        raise WebSocketError(1002, f"bad close code {code}")
    try:
        body[2:].decode()
    except UnicodeDecodeError:
        raise WebSocketError(1002, "invalid utf8 payload in close frame") from None
    return frame(CLOSE, body[:2])


def unmask(body: bytes, key: bytes) -> bytes:
    size = len(body)
    mask = (key * (size // 4 + 1))[:size]
    return (int.from_bytes(body, "big") ^ int.from_bytes(mask, "big")).to_bytes(size, "big")


class FrameReader:
    """Parses the WebSocket frames from a client.

    Pass bytes to ``feed``. Each call to ``next`` then returns one complete message or one control frame, as (kind,
    body). A control frame may arrive between the fragments of a message.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._buffer = bytearray()
        self._message = bytearray()  # a message can have many fragments, even empty ones
        self._kind = 0
        """The kind of the message whose fragments are being collected, or 0 between messages."""

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def next(self) -> tuple[int, bytes] | None:
        """Return the kind and body of the next message, or None if more bytes are needed.

        Raises WebSocketError if a frame header violates the WebSocket protocol, or if a message exceeds the size limit.
        """
        while (found := self._frame()) is not None:
            kind, final, body = found
            if kind >= CLOSE:
                return kind, body
            if kind != _CONTINUATION:
                self._kind = kind
            self._message += body
            if final:
                whole = self._kind, bytes(self._message)
                self._message.clear()
                self._kind = 0
                return whole
        return None

    def _frame(self) -> tuple[int, bool, bytes] | None:
        buffer = self._buffer
        if len(buffer) < 2:
            return None
        first, second = buffer[0], buffer[1]
        kind, final, size = first & 0x0F, bool(first & 0x80), second & 0x7F
        self._check(first, second)
        header_size = 2
        if size >= 126:
            header_size = 4 if size == 126 else 10
            if len(buffer) < header_size:
                return None
            size = int.from_bytes(buffer[2:header_size], "big")
        if kind < CLOSE and len(self._message) + size > self._limit:
            raise WebSocketError(1009)
        end = header_size + 4 + size
        if len(buffer) < end:
            return None
        body = unmask(bytes(buffer[header_size + 4 : end]), bytes(buffer[header_size : header_size + 4]))
        del buffer[:end]
        return kind, final, body

    def _check(self, first: int, second: int) -> None:
        """Raise WebSocketError if the first two bytes of a frame are invalid."""
        kind, final = first & 0x0F, first & 0x80
        wrong = [f"RSV{number} set" for number, bit in ((1, 0x40), (2, 0x20), (3, 0x10)) if first & bit]
        if kind in (CLOSE, PING, PONG):
            if second & 0x7F > _LARGEST_CONTROL:
                wrong.append("len > 125 for control")
            if not final:
                wrong.append("FIN not set on control")
        elif kind in (TEXT, BINARY):
            if self._kind:
                wrong.append("data before FIN")
        elif kind == _CONTINUATION:
            if not self._kind:
                wrong.append("continuation after FIN")
        else:
            wrong.append(f"bad opcode {kind}")
        if not second & 0x80:
            wrong.append("bad MASK")
        if wrong:
            raise WebSocketError(1002, ", ".join(wrong))
