"""Encodes gRPC statuses as HPACK header blocks.

All fields are literals without indexing (RFC 7541 §6.2.2). A block therefore does not depend on HPACK's dynamic table,
and can be reused on any connection.
"""

from __future__ import annotations

import functools
from typing import Final

from hpack.hpack import encode_integer

from pyetcd.transport.http2.frames import END_HEADERS, END_STREAM, HEADERS, pack_u32

CONTENT_TYPE: Final = b"application/grpc"
_UNRESERVED: Final = frozenset(range(0x20, 0x7F)) - {0x25}


def literal(name: bytes, value: bytes) -> bytes:
    """Encode a header field as an HPACK literal without indexing and without Huffman coding."""
    return b"\x00" + encode_integer(len(name), 7) + name + encode_integer(len(value), 7) + value


def headers_frame_prefix(block: bytes, end_stream: bool = False) -> bytes:
    """Return the first five bytes (length, type and flags) of the HEADERS frame that carries ``block``.

    The header block must fit in one frame.
    """
    flags = END_HEADERS | END_STREAM if end_stream else END_HEADERS
    return pack_u32(len(block) << 8 | HEADERS) + bytes((flags,))


@functools.lru_cache(maxsize=64)
def response_block(http_status: int, content_type: bytes, encoding: bytes | None = None) -> bytes:
    """Encode ``:status``, ``content-type`` and, when replies are compressed, ``grpc-encoding``."""
    status = b"\x88" if http_status == 200 else literal(b":status", b"%d" % http_status)
    block = status + literal(b"content-type", content_type)
    return block + literal(b"grpc-encoding", encoding) if encoding else block


def percent_encoded(text: str) -> bytes:
    """Percent-encode a status message for grpc-message. ``%`` and all UTF-8 bytes outside printable ASCII become %XX.

    Invalid UTF-8, which Python represents as lone surrogates in ``text``, is replaced with U+FFFD, as Go does.
    """
    raw = text.encode("utf-8", "surrogateescape").decode("utf-8", "replace").encode()
    return b"".join(bytes((byte,)) if byte in _UNRESERVED else b"%%%02X" % byte for byte in raw)


@functools.lru_cache(maxsize=1024)
def trailer_block(code: int, text: str) -> bytes:
    """Encode the trailers ``grpc-status`` and ``grpc-message``.

    ``grpc-message`` is included even if ``text`` is empty (docs/protocol/grpc.md#responses).
    """
    return literal(b"grpc-status", b"%d" % code) + literal(b"grpc-message", percent_encoded(text))


OK_BLOCK: Final = trailer_block(0, "")
OK_FRAME_PREFIX: Final = headers_frame_prefix(OK_BLOCK, end_stream=True)
