"""JSON gateway clients that half-close the connection after their request, as ``nc -N`` does, and keep reading."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator

import pytest

from tests.servers import Server, command_under_test

PUT = ("/v3/kv/put", {"key": "YQ==", "value": "Yg=="})


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    found = Server(command_under_test(), tmp_path_factory.mktemp("half-closed"))
    found.start()
    yield found
    found.stop()


def request(path: str, message: object) -> bytes:
    body = json.dumps(message)
    return f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def ask(server: Server, *requests: bytes) -> list[bytes]:
    """Send the requests and half-close the connection.

    Return all responses that arrive before the connection closes.
    """
    with socket.create_connection(("127.0.0.1", server.client_port)) as client:
        client.sendall(b"".join(requests))
        client.shutdown(socket.SHUT_WR)
        answer = b"".join(iter(lambda: client.recv(65536), b""))
    return answer.split(b"HTTP/1.1 ")[1:]


@pytest.mark.parametrize("count", [1, 3])
def test_server_responds_to_a_put_even_if_the_client_half_closes_the_connection(server: Server, count: int) -> None:
    """Upstream etcd also responds, but usually with a cancellation error."""
    answers = ask(server, *[request(*PUT)] * count)
    assert len(answers) == count and all(answer.startswith(b"200 OK") and b'"revision"' in answer for answer in answers)


def test_pending_lock_request_and_watch_are_canceled_when_the_client_half_closes_the_connection(server: Server) -> None:
    """The server cannot distinguish a half-closed connection from a client that has disconnected."""
    hold = request("/v3/lock/lock", {"name": "bA=="})
    with socket.create_connection(("127.0.0.1", server.client_port)) as holder:
        holder.sendall(hold)
        assert holder.recv(65536).startswith(b"HTTP/1.1 200 OK")
    for path, message in (("/v3/lock/lock", {"name": "bA=="}), ("/v3/watch", {"create_request": {"key": "YQ=="}})):
        (answer,) = ask(server, request(path, message))
        assert b"context canceled" in answer
