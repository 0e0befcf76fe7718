"""Tests of the HTTP steps of conformance cases, with a server that never ends its response."""

import contextlib
import itertools
import socket
import threading

from pyetcd.conformance.wire import http_requests
from pyetcd.conformance.wire.http_requests import TRUNCATED, fetch

HEAD = b"200 OK\n\n"


def fetch_from_server_that_sends(pieces):
    """Start a server that sends ``pieces`` as the response body, and return the result of ``fetch``."""

    def respond():
        connection, _ = listener.accept()
        with connection, connection.makefile("rb") as request, contextlib.suppress(ConnectionError):
            while request.readline().strip():
                pass
            connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            for piece in pieces:
                connection.sendall(piece)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = threading.Thread(target=respond, daemon=True)
        server.start()
        response = fetch(f"127.0.0.1:{listener.getsockname()[1]}", "GET", "/health", {}, "", None, timeout=60)
        server.join()
    return response


def test_body_at_the_size_limit_is_returned_completely(monkeypatch):
    monkeypatch.setattr(http_requests, "MAX_BODY_BYTES", 1000)
    assert fetch_from_server_that_sends([b"x" * 100] * 10) == HEAD + b"x" * 1000


def test_endless_body_is_truncated_at_the_size_limit(monkeypatch):
    monkeypatch.setattr(http_requests, "MAX_BODY_BYTES", 1000)
    assert fetch_from_server_that_sends(itertools.repeat(b"x" * 100)) == HEAD + b"x" * 1000 + TRUNCATED


def test_endless_body_is_truncated_at_the_time_limit(monkeypatch):
    monkeypatch.setattr(http_requests, "MAX_BODY_SECONDS", 0)
    response = fetch_from_server_that_sends(itertools.repeat(b"x"))
    assert response.endswith(TRUNCATED)
    assert len(response) < http_requests.MAX_BODY_BYTES
