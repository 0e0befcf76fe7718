"""Passively decode both directions of an HTTP/1 connection.

Each direction is parsed by a generator that yields whenever it needs more bytes.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Generator
from typing import Final

from .gateway import HttpStream
from .rpc_recorder import Headers, Peer, Sink, Undecodable

MAX_LINE_BYTES: Final = 1 << 16
MAX_HEADERS: Final = 1000
MAX_PIPELINED: Final = 10_000
NOT_HTTP: Final = "cannot decode a client's connection, because its data does not follow the HTTP protocol"
_REQUEST_LINE: Final = re.compile(rb"([A-Z]+) (\S+) HTTP/1\.[01]")
_STATUS_LINE: Final = re.compile(rb"HTTP/1\.[01] (\d{3})\b")
Parsing = Generator[None, None, None]


class Http1Connection:
    """The decoder for one HTTP/1 connection. ``feed`` raises an exception if the traffic cannot be parsed."""

    def __init__(self, sink: Sink, peer: Peer) -> None:
        self._sink = sink
        self._peer = peer
        self._unanswered: deque[tuple[bytes, HttpStream]] = deque()  # with the HTTP method of each request
        self._is_delimited_by_close = False
        self._inputs = _Input(is_response=False), _Input(is_response=True)
        self._parsers = self._requests(self._inputs[False]), self._responses(self._inputs[True])

    def feed(self, data: bytes, is_response: bool) -> None:
        self._inputs[is_response].unparsed += data
        next(self._parsers[is_response])

    def close(self) -> None:
        while self._unanswered:
            self._unanswered.popleft()[1].end(is_complete=self._is_delimited_by_close)
            self._is_delimited_by_close = False
        for parser in self._parsers:
            parser.close()

    def _requests(self, source: _Input) -> Parsing:
        while True:
            if not (line := (yield from source.line())):
                continue
            found = _REQUEST_LINE.fullmatch(line)
            if found is None or len(self._unanswered) >= MAX_PIPELINED:
                raise Undecodable(NOT_HTTP)
            headers = yield from source.headers()
            stream = HttpStream(self._sink, self._peer, found[1], found[2], headers)
            self._unanswered.append((found[1], stream))
            yield from source.body(headers, stream)

    def _responses(self, source: _Input) -> Parsing:
        while True:
            found = _STATUS_LINE.match((yield from source.line()))
            if found is None or not self._unanswered:
                raise Undecodable(NOT_HTTP)
            status, headers = int(found[1]), (yield from source.headers())
            if status == 101:
                raise Undecodable("a connection was upgraded to another protocol, such as WebSocket")
            if status < 200:
                continue
            verb, stream = self._unanswered[0]
            stream.response_headers({b":status": found[1]})
            if verb != b"HEAD" and status not in (204, 304):
                if b"content-length" not in headers and b"transfer-encoding" not in headers:
                    self._is_delimited_by_close = True
                    yield from source.content(1 << 62, stream)
                yield from source.body(headers, stream)
            self._unanswered.popleft()
            stream.end(is_complete=True)


class _Input:
    """A buffer with the unparsed bytes that either the client or the server has sent."""

    def __init__(self, *, is_response: bool) -> None:
        self.unparsed = bytearray()
        self._is_response = is_response

    def line(self) -> Generator[None, None, bytes]:
        while (end := self.unparsed.find(b"\n")) < 0:
            if len(self.unparsed) > MAX_LINE_BYTES:
                raise Undecodable(NOT_HTTP)
            yield
        line = bytes(self.unparsed[:end]).removesuffix(b"\r")
        del self.unparsed[: end + 1]
        return line

    def headers(self) -> Generator[None, None, Headers]:
        headers: Headers = {}
        while line := (yield from self.line()):
            if len(headers) >= MAX_HEADERS:
                raise Undecodable(NOT_HTTP)
            name, _, value = line.partition(b":")
            headers.setdefault(name.lower(), value.strip())
        return headers

    def body(self, headers: Headers, stream: HttpStream) -> Parsing:
        if b"transfer-encoding" not in headers:
            yield from self.content(int(headers.get(b"content-length", 0)), stream)
            return
        while size := int((yield from self.line()).partition(b";")[0], 16):
            yield from self.content(size, stream)
            yield from self.line()
        yield from self.headers()

    def content(self, size: int, stream: HttpStream) -> Parsing:
        while size > 0:
            while not self.unparsed:
                yield
            part = bytes(self.unparsed[:size])
            del self.unparsed[:size]
            size -= len(part)
            stream.data(part, self._is_response)
