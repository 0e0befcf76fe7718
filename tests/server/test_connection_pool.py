"""Requests to peers use persistent connections."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.peer_client import PeerClient
from pyetcd.consensus.rafthttp.task_group import gather
from pyetcd.transport.net.reactor.reactor import LoopReactor
from tests.transport.net.on_reactor import run, turn


class Answering:
    """A peer that responds to every request. ``patience`` is the number of requests that one connection serves."""

    def __init__(self) -> None:
        self.patience = 1 << 30
        self.connections = 0
        self._port = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._port.getsockname()[1]}"
        threading.Thread(target=self._serve, daemon=True).start()

    def close(self) -> None:
        with suppress(OSError):
            self._port.shutdown(socket.SHUT_RDWR)
        self._port.close()

    def _serve(self) -> None:
        with suppress(OSError):
            while True:
                connection, _ = self._port.accept()
                self.connections += 1
                threading.Thread(target=self._answer, args=(connection,), daemon=True).start()

    def _answer(self, connection: socket.socket) -> None:
        with connection, suppress(OSError):
            for _ in range(self.patience):
                if not connection.recv(4096):
                    return
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")


@pytest.fixture
def peer() -> Iterator[Answering]:
    answering = Answering()
    yield answering
    answering.close()


def ask(peer: Answering, questions: int, pause: float = 0) -> None:
    async def scene(reactor: LoopReactor) -> None:
        connections = PeerClient(Dialer(reactor, 60))
        for _ in range(questions):
            answer = await connections.request("GET", [peer.url], "/")
            assert answer.body == b"ok"
            await turn(reactor, pause)
        connections.close()

    run(scene)


def test_sequential_peer_requests_reuse_one_connection(peer: Answering) -> None:
    ask(peer, 50)
    assert peer.connections == 1


@pytest.mark.parametrize("pause", [0, 0.05], ids=["closed during the request", "closed before the request"])
def test_peer_request_reconnects_after_the_peer_closes_the_connection(pause: float, peer: Answering) -> None:
    peer.patience = 1
    ask(peer, 10, pause)
    assert peer.connections == 10


def test_concurrent_peer_requests_share_a_limited_number_of_connections(peer, monkeypatch):
    monkeypatch.setattr("pyetcd.consensus.rafthttp.peer_client.MAX_CONNECTIONS", 8)

    async def scene(reactor):
        client = PeerClient(Dialer(reactor, 60), timeout=60)
        responses = await gather(client.request("GET", [peer.url], "/") for _ in range(200))
        client.close()
        assert [response.body for response in responses] == [b"ok"] * 200

    run(scene)
    assert peer.connections <= 8
