"""DNS lookups that get no response do not delay other lookups."""

from __future__ import annotations

import socket
import threading
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.error import ConnectError
from twisted.internet.protocol import Factory, Protocol

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.transport.net.reactor.reactor import GlobalReactor, LoopReactor
from tests.transport.net.on_reactor import Kind, run, until

KINDS = pytest.mark.parametrize("kind", ["uvloop", "asyncio"])
MANY = 50


class SilentServer:
    """Replaces the system resolver. Lookups of names under ``silent`` block until the test releases them."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.released = threading.Event()

    def __call__(self, host: str, port: Any, *_: Any, **__: Any) -> list[Any]:
        self.asked.append(host)
        if host.endswith("silent"):
            self.released.wait()
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (address, port)) for address in ("127.0.0.9", "127.0.0.1")]


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> SilentServer:
    server = SilentServer()
    monkeypatch.setattr(socket, "getaddrinfo", server)
    return server


@KINDS
def test_unanswered_dns_lookups_do_not_delay_other_connections(kind: Kind, names: SilentServer) -> None:
    """Each name is looked up once, however many connections wait. The first address that responds is used."""

    async def scene(reactor: LoopReactor) -> None:
        port = reactor.listenTCP(0, Factory.forProtocol(Protocol), interface="127.0.0.1")
        number = port.getHost().port

        def connect(host: str) -> Deferred[Any]:
            return TCP4ClientEndpoint(reactor, host, number).connect(Factory.forProtocol(Protocol))

        waiting = [connect(f"{n % (MANY // 2)}.silent") for n in range(MANY)]
        waiting.pop().addErrback(lambda _: None).cancel()
        connected = await connect("known")
        assert connected.transport.getPeer().host == "127.0.0.1"
        await until(reactor, lambda: len(names.asked) > MANY // 2)  # Each lookup starts on its own thread.
        assert len(names.asked) == MANY // 2 + 1
        names.released.set()
        for each in waiting:
            with pytest.raises(ConnectError):
                await each
        connected.transport.abortConnection()
        await port.stopListening()

    try:
        run(scene, kind)
    finally:
        names.released.set()


class UnregisteredReactor(GlobalReactor):
    """A GlobalReactor that leaves the global state of the test process unchanged."""

    _registerAsIOThread = False


@KINDS
def test_connecting_to_a_peer_times_out_if_the_dns_lookup_hangs(kind, names):
    """The attempt can also be canceled. The test uses the global Twisted reactor.

    Any other exception would end the loop that reconnects to the peer.
    """

    async def scene(reactor):
        with pytest.raises(TimeoutError):
            await Dialer(reactor, 0.001).connect("http://peer.silent:2380", Protocol())
        connecting = Deferred.fromCoroutine(Dialer(reactor, 3600).connect("http://peer.silent:2380", Protocol()))
        connecting.cancel()
        with pytest.raises(CancelledError):
            await connecting

    try:
        run(scene, kind, reactor_class=UnregisteredReactor)
    finally:
        names.released.set()
