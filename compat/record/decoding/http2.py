"""Decode both directions of a captured HTTP/2 connection."""

from __future__ import annotations

from typing import Final

from pyetcd.traffic_recording.records import Origin
from pyetcd.transport.http2 import frames
from pyetcd.transport.http2.headers import Field, HeaderDecoder

from .gateway import HttpStream
from .grpc_stream import GrpcStream
from .rpc_recorder import Peer, RpcRecorder, Sink, Undecodable, text

MAX_HEADER_BYTES: Final = 1 << 20
MAX_CACHED_ORIGINS: Final = 64


class _Direction:
    """The parser state for one direction of an HTTP/2 connection.

    ``block`` is the header block that has arrived so far. ``flags`` holds the flags of that block's first frame.
    """

    def __init__(self) -> None:
        self.unparsed = bytearray()
        self.headers = HeaderDecoder()
        self.block = b""
        self.flags = 0


class Http2Connection:
    """The decoder for one HTTP/2 connection, starting after the client's connection preface.

    ``feed`` raises an exception if the traffic cannot be parsed.
    """

    def __init__(self, sink: Sink, peer: Peer) -> None:
        self._sink = sink
        self._peer = peer
        self._directions = _Direction(), _Direction()
        self._streams: dict[int, GrpcStream | HttpStream] = {}
        self._origins: dict[tuple[Field, ...], Origin] = {}
        self._last_stream = 0

    def feed(self, data: bytes, is_response: bool) -> None:
        unparsed = self._directions[is_response].unparsed
        unparsed += data
        offset = 0
        while len(unparsed) - offset >= frames.FRAME_HEADER_SIZE:
            word, flags, number = frames.FRAME.unpack_from(unparsed, offset)
            start = offset + frames.FRAME_HEADER_SIZE
            if start + (word >> 8) > len(unparsed):
                break
            offset = start + (word >> 8)
            self._frame(word & 0xFF, flags, number & frames.STREAM_MASK, bytes(unparsed[start:offset]), is_response)
        del unparsed[:offset]

    def close(self) -> None:
        for number in list(self._streams):
            self._end(number, is_complete=False)

    def _frame(self, kind: int, flags: int, number: int, payload: bytes, is_response: bool) -> None:
        if kind == frames.DATA:
            if stream := self._streams.get(number):
                stream.data(frames.unpadded(flags, payload), is_response)
                if is_response and flags & frames.END_STREAM:
                    self._end(number, is_complete=True)
        elif kind in (frames.HEADERS, frames.CONTINUATION):
            direction = self._directions[is_response]
            if kind == frames.HEADERS:
                direction.flags, direction.block = flags, frames.header_fragment(number, flags, payload)[0]
            elif len(direction.block) > MAX_HEADER_BYTES:
                raise Undecodable("the headers of a request are too large")
            else:
                direction.block += payload
            if flags & frames.END_HEADERS:
                self._headers(number, direction, is_response)
        elif kind == frames.RST_STREAM:
            self._end(number, is_complete=False)

    def _headers(self, number: int, direction: _Direction, is_response: bool) -> None:
        fields = direction.headers.decode(direction.block)  # The headers of an ended stream also change the table.
        if not is_response:
            if number > self._last_stream:
                self._last_stream = number
                self._streams[number] = self._open(fields)
        elif stream := self._streams.get(number):
            stream.response_headers(dict(fields))
            if direction.flags & frames.END_STREAM:
                self._end(number, is_complete=True)

    def _open(self, fields: tuple[Field, ...]) -> GrpcStream | HttpStream:
        if fields not in self._origins:
            headers = dict(reversed(fields))
            path = headers.get(b":path", b"")
            if not headers.get(b"content-type", b"").startswith(b"application/grpc"):
                return HttpStream(self._sink, self._peer, headers.get(b":method", b""), path, headers)
            if len(self._origins) >= MAX_CACHED_ORIGINS:
                self._origins.clear()
            self._origins[fields] = self._sink.origin(self._peer, text(path.partition(b"?")[0]), "grpc", headers)
        return GrpcStream(RpcRecorder(self._sink, self._origins[fields]))

    def _end(self, number: int, *, is_complete: bool) -> None:
        if stream := self._streams.pop(number, None):
            stream.end(is_complete=is_complete)
