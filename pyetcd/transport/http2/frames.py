"""Constants and encoders for HTTP/2 frames (RFC 9113 §4, §6, §7).

A frame has a nine-byte header and a payload. The header contains the payload length (3 bytes), the frame type (1 byte),
the flags (1 byte) and the stream ID (4 bytes).

``read_frame_header`` parses a header and returns ``(word, flags, stream)``. The integer ``word`` combines the length
and the type. The length is ``word >> 8``, and the type is ``word & 0xFF``.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from enum import IntEnum
from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER_SIZE: Final = 9
STREAM_MASK: Final = 0x7FFF_FFFF
MAX_WINDOW: Final = 0x7FFF_FFFF
DEFAULT_WINDOW: Final = 65_535
MIN_MAX_FRAME: Final = 16_384
MAX_MAX_FRAME: Final = 16_777_215

FRAME: Final = struct.Struct(">IBI")
U32: Final = struct.Struct(">I")
SETTING: Final = struct.Struct(">HI")
PREFIX: Final = struct.Struct(">BI")
"""gRPC's message prefix: compressed flag, length."""

read_frame_header: Final[Callable[[bytes, int], tuple[int, int, int]]] = FRAME.unpack_from
read_prefix: Final[Callable[[bytes, int], tuple[int, int]]] = PREFIX.unpack_from
read_u32: Final[Callable[[bytes, int], tuple[int]]] = U32.unpack_from
pack_u32: Final = U32.pack

pack_message: Final = struct.Struct(">IBIBI").pack
"""Packs the header of a DATA frame with one uncompressed message, followed by the message's prefix.

The arguments are ``((5 + size) << 8, 0, stream, 0, size)``.
"""

DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9

END_STREAM: Final = 0x1
ACK: Final = 0x1
END_HEADERS: Final = 0x4
PADDED: Final = 0x8
PRIORITIZED: Final = 0x20

HEADER_TABLE_SIZE: Final = 1
ENABLE_PUSH: Final = 2
MAX_CONCURRENT_STREAMS: Final = 3
INITIAL_WINDOW_SIZE: Final = 4
MAX_FRAME_SIZE: Final = 5
MAX_HEADER_LIST_SIZE: Final = 6


class ErrorCode(IntEnum):
    """The reason for closing a stream or a connection (RFC 9113 §7)."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    INTERNAL_ERROR = 2
    FLOW_CONTROL_ERROR = 3
    SETTINGS_TIMEOUT = 4
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    CONNECT_ERROR = 10
    ENHANCE_YOUR_CALM = 11
    INADEQUATE_SECURITY = 12
    HTTP_1_1_REQUIRED = 13


class HTTP2ConnectionError(Exception):
    """The exception for a client error that is fatal to the entire HTTP/2 connection.

    The server sends a GOAWAY frame with the error code ``code`` and the text ``debug``, and then closes the connection.
    """

    def __init__(self, code: ErrorCode, debug: str = "") -> None:
        super().__init__(f"{code.name}: {debug}")
        self.code = code
        self.debug = debug


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Return one frame as bytes."""
    return FRAME.pack(len(payload) << 8 | kind, flags, stream) + payload


def header_frames(stream: int, block: bytes, end_stream: bool, max_frame: int = MIN_MAX_FRAME) -> bytes:
    """Encode a header block as a HEADERS frame, followed by CONTINUATION frames if the block exceeds ``max_frame``."""
    flags = END_STREAM if end_stream else 0
    if len(block) <= max_frame:
        return frame(HEADERS, flags | END_HEADERS, stream, block)
    parts = [block[start : start + max_frame] for start in range(0, len(block), max_frame)]
    frames = [frame(HEADERS, flags, stream, parts[0])]
    frames += [frame(CONTINUATION, 0, stream, part) for part in parts[1:-1]]
    frames.append(frame(CONTINUATION, END_HEADERS, stream, parts[-1]))
    return b"".join(frames)


def settings_frame(values: dict[int, int]) -> bytes:
    return frame(SETTINGS, 0, 0, b"".join(SETTING.pack(name, value) for name, value in values.items()))


SETTINGS_ACK: Final = frame(SETTINGS, ACK, 0)


def ping_frame(data: bytes, ack: bool = False) -> bytes:
    return frame(PING, ACK if ack else 0, 0, data)


PING_ACK: Final = FRAME.pack(8 << 8 | PING, ACK, 0)
"""The frame header of a PING acknowledgment. The PING's eight bytes follow it."""


def reset_frame(stream: int, code: int) -> bytes:
    return frame(RST_STREAM, 0, stream, pack_u32(code))


def window_frame(stream: int, increment: int) -> bytes:
    return frame(WINDOW_UPDATE, 0, stream, pack_u32(increment))


def goaway_frame(last_stream: int, code: int, debug: bytes = b"") -> bytes:
    return frame(GOAWAY, 0, 0, pack_u32(last_stream) + pack_u32(code) + debug)


def unpadded(flags: int, payload: bytes) -> bytes:
    """Return the payload of a DATA or HEADERS frame without its padding."""
    if not flags & PADDED:
        return payload
    if not payload:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "a padded frame has no Pad Length field")
    end = len(payload) - payload[0]
    if end < 1:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "the padding is longer than the frame payload")
    return payload[1:end]


def header_fragment(stream: int, flags: int, payload: bytes) -> tuple[bytes, bool]:
    """Parse the payload of a HEADERS frame, and return ``(fragment, self_dependent)``.

    ``fragment`` is the header data without padding and priority fields. ``self_dependent`` is true if the priority
    fields make the stream depend on itself, which HTTP/2 forbids.
    """
    fragment = unpadded(flags, payload)
    if not flags & PRIORITIZED:
        return fragment, False
    if len(fragment) < 5:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "a HEADERS frame is too short for its priority fields")
    return fragment[5:], read_u32(fragment, 0)[0] & STREAM_MASK == stream
