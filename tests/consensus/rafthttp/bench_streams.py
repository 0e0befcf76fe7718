"""Benchmarks the CPU time per message on a peer stream, without sockets. Not run by default.

python -m pytest tests/consensus/rafthttp/bench_streams.py --benchmark-only --benchmark-timer=time.process_time
"""

# mypy: disable-error-code="no-untyped-call, func-returns-value"

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.web._newclient import HTTPClientParser, Request
from twisted.web.http_headers import Headers

from pyetcd.api.http.http1_connection import GatewayChannel
from pyetcd.api.http.request import GatewayRequest
from pyetcd.api.http.response_writer import ResponseWriter
from pyetcd.api.http.router import HTTPRouter
from pyetcd.consensus.rafthttp.chunked_encoding import chunk
from pyetcd.consensus.rafthttp.peer_status import PeerStatus
from pyetcd.consensus.rafthttp.read_buffer import ReadBuffer
from pyetcd.consensus.rafthttp.stream_codecs import decode_appends, encode_append
from pyetcd.consensus.rafthttp.stream_reader import StreamResponseReader
from pyetcd.consensus.rafthttp.stream_writer import StreamWriter
from pyetcd.pb import raft_pb2
from tests.consensus.rafthttp.follower import RecordingLog

HEAD = b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\n"
ENTRY = raft_pb2.Entry(Term=2, Index=8, Data=b"v" * 300).SerializeToString()
MESSAGE = raft_pb2.Message(
    type=raft_pb2.MsgApp, to=1, term=2, logTerm=2, index=7, entries=[raft_pb2.Entry.FromString(ENTRY)], commit=7
).SerializeToString()
CONTINUED = chunk(b"\x01" + (1).to_bytes(8) + len(ENTRY).to_bytes(8) + ENTRY + (8).to_bytes(8))
TIMES = 1000
"""The number of messages in one benchmark round."""

Benchmark = Callable[..., Any]  # the pytest-benchmark fixture


class DiscardingTransport(StringTransport):
    """A transport that discards all writes."""

    def write(self, data: bytes) -> None: ...


@pytest.fixture
def status() -> PeerStatus:
    return PeerStatus(2, RecordingLog(), lambda: 0.0)


def deliver(_message: bytes) -> None: ...


def test_benchmark_reading_a_peer_stream(benchmark: Benchmark, status: PeerStatus) -> None:
    answer = StreamResponseReader(Clock(), decode_appends(deliver, 1, 2), lambda: None, status)
    answer.makeConnection(StringTransport())
    answer.dataReceived(HEAD + chunk(encode_append(MESSAGE)))
    benchmark(lambda: [answer.dataReceived(CONTINUED) for _ in range(TIMES)])


def test_benchmark_reading_a_peer_stream_with_the_twisted_http_parser(benchmark: Benchmark) -> None:
    """For comparison, this benchmark uses the HTTP parser of Twisted's Agent instead of pyetcd's parser."""
    parser = HTTPClientParser(Request(b"GET", b"/", Headers({b"host": [b"a"]}), None), lambda _: None)
    parser.makeConnection(DiscardingTransport())
    parser.dataReceived(HEAD)
    cutter = ReadBuffer(decode_appends(deliver, 1, 2))

    class Body:
        def makeConnection(self, transport: object) -> None: ...

        def dataReceived(self, data: bytes) -> None:
            cutter.feed(data)

    parser.response.deliverBody(Body())
    benchmark(lambda: [parser.dataReceived(CONTINUED) for _ in range(TIMES)])


@pytest.fixture
def exchange() -> Iterator[ResponseWriter]:
    channel = GatewayChannel(HTTPRouter({}, log=RecordingLog()))
    channel.makeConnection(DiscardingTransport())
    yield GatewayRequest(channel, False)


def test_benchmark_writing_a_peer_stream(benchmark: Benchmark, status: PeerStatus, exchange: ResponseWriter) -> None:
    writer = StreamWriter("msgapp", exchange.upgrade(HEAD, None), status)  # type: ignore[arg-type]
    benchmark(lambda: [writer.write(MESSAGE) for _ in range(TIMES)])
