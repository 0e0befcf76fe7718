"""Encodes and decodes length-prefixed gRPC messages.

A message consists of a flag byte (1 means compressed), a four-byte length and the body.

This module handles the general case, in which a message may span several DATA frames, share a frame with other
messages, or be compressed. connection.py has a fast path for a frame that contains exactly one message.
"""

from __future__ import annotations

import zlib

from pyetcd.go_compat.quote import quoted
from pyetcd.transport.http2.frames import PREFIX
from pyetcd.transport.http2.grpc_method import Code


class GrpcStatusError(Exception):
    """A request is invalid, so its RPC fails. The connection stays open for other RPCs.

    The client receives the gRPC status ``code`` and the message ``text``.
    """

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


class MessageReader:
    """Splits the DATA of one stream into messages.

    Each gRPC message begins with a five-byte prefix, which has a compression flag and the message length. As in
    gRPC-Go, a length above ``max_receive`` is rejected when the prefix arrives, and an invalid compression flag is
    rejected when the message is complete.
    """

    __slots__ = ("_buffer", "_encoding", "_max_receive", "_need")

    def __init__(self, max_receive: int, encoding: bytes | None) -> None:
        self._buffer = bytearray()
        self._need = 5
        self._max_receive = max_receive
        self._encoding = encoding

    @property
    def buffered(self) -> int:
        """The number of buffered bytes of an incomplete message."""
        return len(self._buffer)

    @property
    def has_partial_message(self) -> bool:
        return len(self._buffer) >= 5

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def next(self) -> bytes | None:
        """Return the next complete message, or None if more bytes are needed.

        Raises GrpcStatusError if the message exceeds the size limit, has an invalid compression flag, or cannot be
        decompressed.
        """
        buffer = self._buffer
        if len(buffer) < self._need:
            return None
        flag, length = PREFIX.unpack_from(buffer)
        if length > self._max_receive:
            text = f"grpc: received message larger than max ({length} vs. {self._max_receive})"
            raise GrpcStatusError(Code.RESOURCE_EXHAUSTED, text)
        end = self._need = 5 + length
        if len(buffer) < end:
            return None
        body = bytes(memoryview(buffer)[5:end])
        del buffer[:end]
        self._need = 5
        return body if flag == 0 else self._uncompressed(flag, body)

    def _uncompressed(self, flag: int, body: bytes) -> bytes:
        if flag != 1:
            raise GrpcStatusError(Code.INTERNAL, f"grpc: received unexpected payload format {flag}")
        if self._encoding is None:
            raise GrpcStatusError(Code.INTERNAL, "grpc: compressed flag set with identity or empty encoding")
        return gunzip(body, self._max_receive)


def decompressor_missing(encoding: bytes) -> tuple[int, str]:
    return Code.UNIMPLEMENTED, f"grpc: Decompressor is not installed for grpc-encoding {quoted(encoding)}"


def gunzip(body: bytes, limit: int) -> bytes:
    """Uncompress a message, never inflating more than ``limit`` + 1 bytes.

    Raises GrpcStatusError if the gzip data is invalid or truncated, or expands to more than ``limit`` bytes.
    """
    if len(body) < 10:
        raise GrpcStatusError(
            Code.INTERNAL, f"grpc: failed to decompress the message: {'unexpected EOF' if body else 'EOF'}"
        )
    if body[:3] != b"\x1f\x8b\x08":
        raise GrpcStatusError(Code.INTERNAL, "grpc: failed to decompress the message: gzip: invalid header")
    rest, out = memoryview(body), bytearray()
    while rest:
        rest = _inflate_stream(rest, out, limit)
    return bytes(out)


def _inflate_stream(body: memoryview, out: bytearray, limit: int) -> memoryview:
    """Decompress the first gzip stream in ``body``, append the result to ``out``, and return the rest of ``body``.

    A compressed message may consist of several concatenated gzip streams, which the gzip format calls members.
    """
    engine = zlib.decompressobj(wbits=31)
    # Start with a small amount of input, because zlib copies all input that follows the end of the gzip stream. If zlib
    # received all of `body` each time, a message with 100,000 empty gzip streams would take seconds.
    at, step = 0, 64
    while not engine.eof:
        if at >= len(body):
            raise GrpcStatusError(Code.INTERNAL, "grpc: failed to read decompressed data: unexpected EOF")
        try:
            out += engine.decompress(body[at : at + step], limit + 1 - len(out))
        except zlib.error as problem:
            raise GrpcStatusError(
                Code.INTERNAL, f"grpc: failed to read decompressed data: {_go_text(problem)}"
            ) from None
        if len(out) > limit:
            raise GrpcStatusError(
                Code.RESOURCE_EXHAUSTED, f"grpc: received message after decompression larger than max {limit}"
            )
        at, step = min(at + step, len(body)), 2 * step
    return body[at - len(engine.unused_data) :]


def _go_text(problem: zlib.error) -> str:
    text = str(problem)
    if "incorrect data check" in text or "incorrect length check" in text:
        return "gzip: invalid checksum"
    if "incorrect header check" in text or "unknown compression" in text:
        return "gzip: invalid header"
    return "flate: corrupt input before offset 0"


def gzip(body: bytes) -> bytes:
    """Compress a message with gzip. The timestamp is zero, so equal messages produce equal bytes."""
    engine = zlib.compressobj(wbits=31)
    return engine.compress(body) + engine.flush()


def framed(body: bytes, compress: bool) -> bytes:
    """Return a message with its five-byte gRPC prefix. As in gRPC-Go, an empty message is never compressed."""
    if compress and body:
        body = gzip(body)
        return PREFIX.pack(1, len(body)) + body
    return PREFIX.pack(0, len(body)) + body
