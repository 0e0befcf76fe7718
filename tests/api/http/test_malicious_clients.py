"""A malicious HTTP client gets an error response, and causes no internal error and no delay for other clients."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pyetcd.api.http.http1_connection import GatewayChannel
from pyetcd.api.http.json_gateway.websocket_frames import FrameReader, frame
from pyetcd.api.http.peer_port import parse_requested_revision
from pyetcd.api.http.router import HTTPRouter
from pyetcd.api.http.twisted_site import GatewayFactory
from tests.api.http.fakes import SilentLog, send_request

HEAD = "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\n"


class Talk:
    """An HTTP connection with a simulated clock. ``closed`` is true after the server has closed the connection."""

    def __init__(self, timeout: int = 300) -> None:
        self.clock = Clock()
        self.channel: GatewayChannel = GatewayFactory(HTTPRouter({}, log=SilentLog()), timeout).buildProtocol(None)
        self.channel.callLater = self.clock.callLater  # type: ignore[method-assign]
        self.transport = StringTransport()
        self.channel.makeConnection(self.transport)

    @property
    def closed(self) -> bool:
        return self.transport.disconnecting


@pytest.mark.parametrize(
    "rest",
    [
        f"Content-Length: {'9' * 5000}\r\n\r\n",
        "Content-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n{}",
        "Content-Length: +2\r\n\r\n{}",
        "Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n",
        "Transfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n",
        "X-\0: a\r\n\r\n",
        "X: a\rb\r\n\r\n",
    ],
)
def test_ambiguous_framing_is_rejected_and_closes_the_connection(rest: str) -> None:
    """Ambiguous framing would allow request smuggling through a proxy."""
    answer, still_open = send_request(Member(), HEAD + rest + "GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.startswith(("HTTP/1.1 400 Bad Request", "HTTP/1.1 501 Not Implemented"))
    assert answer.count("HTTP/1.1") == 1 and not still_open


class Member:
    """A stub member that the handler never calls."""


@pytest.mark.parametrize(
    "body",
    [b"", b"[" * 60_000, b'{"revision":1e999}', b'{"revision":1.5}', b'{"revision":true}', b'{"revision":"1"}']
    + [b'{"revision":%s}' % (b"9" * digits) for digits in (20, 5000)],
)
def test_invalid_hashkv_revision_is_rejected(body: bytes) -> None:
    """etcd rejects the same bodies."""
    with pytest.raises((ValueError, RecursionError)):
        parse_requested_revision(body)


def test_revision_in_the_json_body_of_a_peer_hashkv_request_is_parsed_as_in_etcd() -> None:
    bodies = (b"{}", b"null", b'{"revision":null}', b'{"revision":-5}', b'{"revision":7,"x":[]}')
    assert [parse_requested_revision(body) for body in bodies] == [0, 0, 0, -5, 7]


@pytest.mark.parametrize("line", ["GET  / HTTP/1.1", "GET /\u00c3 HTTP/1.1", "GET / HTTP/1.1 x"])
def test_bad_request_line_followed_by_headers_gets_one_400_response(line: str) -> None:
    """Parsing the headers after a bad request line would raise an internal error and log a traceback."""
    connection = Talk()
    connection.channel.dataReceived(f"{line}\r\nHost: a\r\nX: y\r\n\r\n".encode("latin-1"))
    assert connection.transport.value().count(b"HTTP/1.1 400 Bad Request") == 1
    connection.channel.connectionLost(Any)


def test_slowly_sent_headers_do_not_extend_the_timeout() -> None:
    connection = Talk(timeout=300)
    connection.channel.dataReceived(b"GET / HTTP/1.1\r\n")
    for _ in range(29):
        connection.clock.advance(10)
        connection.channel.dataReceived(b"X: y\r\n")
        assert not connection.closed
    connection.clock.advance(10)
    assert connection.closed


def test_slow_request_body_does_not_time_out_while_bytes_keep_arriving() -> None:
    connection = Talk(timeout=300)
    connection.channel.dataReceived(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n")
    for _ in range(99):
        connection.clock.advance(10)
        connection.channel.dataReceived(b"x")
        assert not connection.closed


def test_header_with_thousands_of_continuation_lines_is_rejected_with_status_431() -> None:
    """Each continuation line copies the header, so the cost would be quadratic."""
    connection = Talk()
    connection.channel.dataReceived(b"GET / HTTP/1.1\r\nX: y\r\n" + b" z\r\n" * 5000)
    assert connection.transport.value().startswith(b"HTTP/1.1 431 ")


def test_empty_websocket_fragments_are_not_buffered() -> None:
    reader = FrameReader(limit=100)
    empty, end = b"\x00\x80\0\0\0\0", b"\x80\x80\0\0\0\0"
    reader.feed(b"\x01\x82\0\0\0\0ab" + empty * 1000)
    assert reader.next() is None
    assert not [kept for kept in vars(reader).values() if isinstance(kept, list)]
    reader.feed(end)
    assert reader.next() == (1, b"ab")
    assert frame(1, b"ab") == b"\x81\x02ab"
