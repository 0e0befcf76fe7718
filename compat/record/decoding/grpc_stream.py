"""Decode the body of a gRPC request and of its response."""

from __future__ import annotations

import zlib
from urllib.parse import unquote

from pyetcd.traffic_recording.records import NO_STATUS
from pyetcd.transport.http2.frames import PREFIX, read_prefix

from .rpc_recorder import MAX_MESSAGE_BYTES, TOO_LARGE, Headers, RpcRecorder, Undecodable

ANY_HEADER = 47  # zlib detects the gzip and deflate formats.


class GrpcStream:
    """Splits both directions of an HTTP/2 stream into messages."""

    __slots__ = ("_rpc", "_unparsed")

    def __init__(self, rpc: RpcRecorder) -> None:
        self._rpc = rpc
        self._unparsed = bytearray(), bytearray()

    def data(self, payload: bytes, is_response: bool) -> None:
        if self._rpc.has_ended:
            return
        unparsed = self._unparsed[is_response]
        unparsed += payload
        try:
            while len(unparsed) >= PREFIX.size:
                is_compressed, size = read_prefix(unparsed, 0)  # type: ignore[arg-type]
                if size > MAX_MESSAGE_BYTES:
                    raise Undecodable(TOO_LARGE)
                if len(unparsed) < PREFIX.size + size:
                    return
                body = bytes(unparsed[PREFIX.size : PREFIX.size + size])
                del unparsed[: PREFIX.size + size]
                self._rpc.message(_decompress(body) if is_compressed else body, is_response)
        except Undecodable as problem:
            self._rpc.abandon(str(problem))

    def response_headers(self, headers: Headers) -> None:
        status = headers.get(b"grpc-status", b"")
        if not (status.isdigit() and len(status) < 9):
            return
        error = unquote(headers.get(b"grpc-message", b""))
        if error.startswith("grpc: Decompressor is not installed"):  # The uncompressed request would succeed.
            self._rpc.abandon("the member does not support the compression format that a request uses")
        else:
            self._rpc.end(int(status), error)

    def end(self, *, is_complete: bool) -> None:
        self._rpc.end(NO_STATUS)


def _decompress(body: bytes) -> bytes:
    decompressor = zlib.decompressobj(ANY_HEADER)
    try:
        message = decompressor.decompress(body, MAX_MESSAGE_BYTES)
    except zlib.error:
        raise Undecodable("a message uses an unknown compression format") from None
    if not decompressor.eof:
        raise Undecodable(TOO_LARGE if decompressor.unconsumed_tail else "a compressed message is truncated")
    return message
