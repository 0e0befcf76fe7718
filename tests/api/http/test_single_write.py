"""A short response is sent in one write, because clients may cancel their context once they have the headers."""

from __future__ import annotations

from collections.abc import Iterable

import pytest
from twisted.internet.testing import StringTransport

from pyetcd.api.http.response_writer import Done, Request, Response
from pyetcd.api.http.router import HTTPRouter
from pyetcd.api.http.twisted_site import GatewayFactory
from tests.api.http.fakes import SilentLog


class Writes(StringTransport):
    """A transport that records each write separately."""

    def __init__(self) -> None:
        super().__init__()
        self.pieces: list[bytes] = []

    def write(self, data: bytes) -> None:
        self.pieces.append(data)

    def writeSequence(self, data: Iterable[bytes]) -> None:
        self.write(b"".join(data))


@pytest.mark.parametrize(("size", "method"), [(0, "GET"), (5, "GET"), (5, "HEAD"), (2048, "GET"), (60_000, "GET")])
def test_complete_response_is_sent_with_its_headers_and_body_in_one_write(size: int, method: str) -> None:
    def handler(request: Request, done: Done) -> None:
        done(Response(200, b"x" * size))

    transport = Writes()
    channel = GatewayFactory(HTTPRouter({"/a": handler}, log=SilentLog()), timeout=None).buildProtocol(None)
    channel.makeConnection(transport)
    channel.dataReceived(f"{method} /a HTTP/1.1\r\nHost: a\r\n\r\n".encode())
    head, _, body = transport.pieces[0].partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert body.count(b"x") == (0 if method == "HEAD" else size)
