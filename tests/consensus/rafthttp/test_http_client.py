"""The HTTP client for peer requests, with an in-memory transport and a simulated clock."""

from __future__ import annotations

import socket
from collections.abc import AsyncIterable, AsyncIterator, Iterator
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure

from pyetcd.consensus.rafthttp.http_client import PROGRESS_TIMEOUT, HTTPResponse, PeerConnection

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


class Peer:
    """Replaces the dialer and the remote peer of ``connection``. ``results`` has each response or exception."""

    def __init__(self, handle: socket.socket) -> None:
        self.reactor = Clock()
        self.connection = PeerConnection(self)
        self.connects = 0
        self.results: list[Any] = []
        self._handle = handle

    async def connect(self, url: str, protocol: Any) -> Any:
        self.connects += 1
        self.protocol, self.transport = protocol, StringTransport()
        self.transport.getHandle = lambda: self._handle
        protocol.makeConnection(self.transport)
        return protocol

    def ask(self, headers: dict[str, str] | None = None, more: AsyncIterable[bytes] | None = None) -> None:
        asking = Deferred.fromCoroutine(
            self.connection.request("POST", "http://a:1", "/x", headers or {}, b"body", more)
        )
        asking.addCallbacks(self.results.append, lambda failure: self.results.append(failure.value))

    def disconnect(self) -> None:
        self.protocol.connectionLost(Failure(ConnectionDone()))


@pytest.fixture
def peer() -> Iterator[Peer]:
    with socket.socket() as handle:
        yield Peer(handle)


def test_request_is_sent_with_host_and_content_length_headers_and_the_given_headers(peer: Peer) -> None:
    peer.ask({"X-PeerURLs": "", "Authorization": "tokén "})
    assert peer.transport.value() == (
        b"POST /x HTTP/1.1\r\nHost: a:1\r\nX-PeerURLs: \r\nAuthorization: tok\xe9n\r\nContent-Length: 4\r\n\r\nbody"
    )


@pytest.mark.parametrize(
    ("response", "status", "body"),
    [
        (OK, 200, b"ok"),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + OK, 200, b"ok"),
        (b"HTTP/1.1 204 No Content\r\n\r\n", 204, b""),
        (b"HTTP/1.1 500 X\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\nA: b\r\n\r\n", 500, b"ok"),
    ],
)
def test_response_that_arrives_byte_by_byte_is_parsed_and_the_connection_is_reused(
    peer: Peer, response: bytes, status: int, body: bytes
) -> None:
    for _ in range(2):
        peer.ask()
        for byte in response:
            peer.protocol.dataReceived(bytes([byte]))
    assert [(each.status, each.body) for each in peer.results] == [(status, body)] * 2
    assert peer.connects == 1 and not peer.reactor.getDelayedCalls()


@pytest.mark.parametrize(
    "reads",
    [[OK + b"extra"], [OK, b"extra"], [OK + OK], [OK.replace(b"OK", b"OK\r\nConnection: Close")]],
    ids=["longer than its length", "later bytes", "two responses", "connection close"],
)
def test_client_returns_the_response_and_then_closes_a_connection_that_cannot_be_reused(
    peer: Peer, reads: list[bytes]
) -> None:
    peer.ask()
    for data in reads:
        peer.protocol.dataReceived(data)
    assert [each.body for each in peer.results] == [b"ok"]
    assert peer.transport.disconnected and not peer.connection.is_open
    peer.ask()
    assert peer.connects == 2


def test_response_without_content_length_is_complete_when_the_connection_closes(peer: Peer) -> None:
    peer.ask()
    peer.protocol.dataReceived(b"HTTP/1.0 200 OK\r\nX-Name: Value\r\n\r\nok")
    assert not peer.results
    peer.disconnect()
    assert peer.results == [HTTPResponse(200, {"x-name": "Value"}, b"ok")]


@pytest.mark.parametrize("received", [b"", OK[:10], OK[:-1]])
def test_request_fails_if_the_connection_closes_before_the_response_is_complete(peer: Peer, received: bytes) -> None:
    peer.ask()
    if received:
        peer.protocol.dataReceived(received)
    peer.disconnect()
    assert repr(peer.results) == "[ConnectionError('unexpected EOF')]"


@pytest.mark.parametrize(
    "response",
    [b"SSH-2.0\r\n\r\n", OK.replace(b": 2", b": -2"), b"HTTP/1.1 200 OK\r\nX: " + b"x" * 100_000],
    ids=["other protocol", "negative length", "endless header"],
)
def test_malformed_response_fails_the_request_and_closes_the_connection(peer: Peer, response: bytes) -> None:
    peer.ask()
    peer.protocol.dataReceived(response)
    (error,) = peer.results
    assert isinstance(error, ConnectionError) and str(error).startswith("malformed HTTP response")
    assert peer.transport.disconnected


def test_request_with_a_line_break_in_a_header_fails_without_revealing_the_header_value(peer: Peer) -> None:
    peer.ask({"Authorization": "secret\r\nX: y"})
    (error,) = peer.results
    assert isinstance(error, ConnectionError) and "secret" not in str(error) and not peer.transport.value()


def test_request_without_a_response_times_out(peer: Peer) -> None:
    peer.ask()
    peer.reactor.advance(PROGRESS_TIMEOUT)
    assert [type(each) for each in peer.results] == [TimeoutError] and peer.transport.disconnected


def test_empty_data_block_does_not_terminate_a_chunked_request_body(peer: Peer) -> None:
    async def blocks() -> AsyncIterator[bytes]:
        yield b""
        yield b"more"

    peer.ask(more=blocks())
    assert peer.transport.value().endswith(b"chunked\r\n\r\n4\r\nbody\r\n4\r\nmore\r\n0\r\n\r\n")


def test_error_response_is_returned_even_if_the_peer_stops_reading_the_chunked_request_body(peer: Peer) -> None:
    async def blocks() -> AsyncIterator[bytes]:
        peer.protocol.pauseProducing()
        yield b"first"
        yield b"second"

    peer.ask(more=blocks())
    peer.protocol.dataReceived(b"HTTP/1.1 412 Precondition Failed\r\nContent-Length: 2\r\n\r\nno")
    assert peer.transport.disconnected
    peer.disconnect()
    assert [each.status for each in peer.results] == [412] and b"second" not in peer.transport.value()
