"""The timers, ports and connections of LoopReactor behave as in a Twisted reactor, on both event loops."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path

import pytest
from twisted.internet.address import IPv6Address
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, UNIXClientEndpoint
from twisted.internet.error import (
    AlreadyCalled,
    AlreadyCancelled,
    CannotListenError,
    ConnectingCancelledError,
    ConnectionRefusedError,
)
from twisted.internet.interfaces import IHalfCloseableProtocol, IReactorSocket, IReactorTCP, IReactorTime
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.threads import deferToThreadPool
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pyetcd.transport.net.address import PathSocket, address_host, bind, parse_url
from pyetcd.transport.net.reactor.addresses import to_twisted_address
from pyetcd.transport.net.reactor.reactor import LoopReactor
from tests.transport.net.on_reactor import Kind, run, turn, until
from tests.transport.net.page import page_site

KINDS = pytest.mark.parametrize("kind", ["uvloop", "asyncio"])


class Echo(Protocol):
    def dataReceived(self, data: bytes) -> None:
        self.transport.write(data)


class Hearing(Protocol):
    """A protocol that records the events that it receives."""

    def __init__(self) -> None:
        self.heard = bytearray()
        self.lost: Deferred[None] = Deferred()

    def dataReceived(self, data: bytes) -> None:
        self.heard += data

    def connectionLost(self, reason: object = None) -> None:
        self.lost.callback(None)


@KINDS
def test_reactor_implements_the_twisted_interfaces(kind: Kind) -> None:
    async def scene(reactor: LoopReactor) -> None:
        for interface in (IReactorTime, IReactorTCP, IReactorSocket):
            verifyObject(interface, reactor)
        assert await deferToThreadPool(reactor, reactor.getThreadPool(), lambda: "on a thread") == "on a thread"

    run(scene, kind)


@KINDS
def test_timers_run_in_order_and_support_reset_and_cancel_as_in_twisted(kind: Kind) -> None:
    async def scene(reactor: LoopReactor) -> None:
        said: list[str] = []
        # The timers are created in reverse order. The delays are set in firing order, so a pause cannot reorder them.
        moved = reactor.callLater(60, said.append, "moved")
        late = reactor.callLater(60, said.append, "late")
        reactor.callLater(0.01, said.append, "first")
        late.reset(0.02)
        cancelled = reactor.callLater(0.01, said.append, "cancelled")
        assert reactor.getDelayedCalls() and moved.getTime() > reactor.seconds() + 50
        moved.reset(0.03)
        cancelled.cancel()
        await until(reactor, lambda: len(said) == 3)
        assert said == ["first", "late", "moved"] and not late.active()
        with pytest.raises(AlreadyCalled):
            late.cancel()
        with pytest.raises(AlreadyCancelled):
            cancelled.reset(1)

    run(scene, kind)


@KINDS
@pytest.mark.parametrize("family", ["tcp", "unix"])
def test_data_is_echoed_through_twisted_endpoints(kind: Kind, family: str, tmp_path: Path) -> None:
    sent = bytes(range(256)) * 4000

    async def scene(reactor: LoopReactor) -> None:
        path = str(tmp_path / "socket")
        listening = bind(parse_url("http://127.0.0.1:0" if family == "tcp" else f"unix://{path}"))
        port = reactor.adoptStreamPort(listening.fileno(), listening.family, Factory.forProtocol(Echo))
        here = listening.getsockname()
        endpoint = TCP4ClientEndpoint(reactor, *here) if family == "tcp" else UNIXClientEndpoint(reactor, here)
        client = await endpoint.connect(Factory.forProtocol(Hearing))
        client.transport.write(sent)
        await until(reactor, lambda: client.heard == sent)
        client.transport.loseConnection()
        await client.lost
        await port.stopListening()
        if isinstance(listening, PathSocket):
            listening.remove_file()
        listening.close()

    run(scene, kind)


@KINDS
@pytest.mark.parametrize("size", [1, 8 << 20], ids=["empty send buffer", "full send buffer"])
def test_data_written_just_after_requesting_a_graceful_close_is_still_sent(kind: Kind, size: int) -> None:
    class Farewell(Protocol):
        def connectionMade(self) -> None:
            self.transport.write(bytes(size))
            self.transport.loseConnection()
            self.transport.write(b"end")

    async def scene(reactor: LoopReactor) -> bytearray:
        port = reactor.listenTCP(0, Factory.forProtocol(Farewell), interface="127.0.0.1")
        endpoint = TCP4ClientEndpoint(reactor, "127.0.0.1", port.getHost().port)
        client = await endpoint.connect(Factory.forProtocol(Hearing))
        await client.lost
        await port.stopListening()
        return client.heard

    assert run(scene, kind) == bytes(size) + b"end"


@KINDS
def test_twisted_protocol_is_notified_when_the_write_side_of_its_connection_closes(kind: Kind) -> None:
    @implementer(IHalfCloseableProtocol)
    class HalfCloser(Hearing):
        def writeConnectionLost(self) -> None:
            self.heard += b"write closed,"
            self.transport.write(b"dropped")

        def readConnectionLost(self) -> None:
            self.transport.loseConnection()

    async def scene(reactor: LoopReactor) -> bytearray:
        port = reactor.listenTCP(0, Factory.forProtocol(Echo), interface="127.0.0.1")
        endpoint = TCP4ClientEndpoint(reactor, "127.0.0.1", port.getHost().port)
        client = await endpoint.connect(Factory.forProtocol(HalfCloser))
        client.transport.loseWriteConnection()
        client.transport.write(b"echo")
        await client.lost
        await port.stopListening()
        return client.heard

    assert run(scene, kind) == b"write closed,echo"


def test_reactor_installed_as_global_uses_the_wall_clock_and_logs_exceptions_to_twisted() -> None:
    program = """
import time
from twisted.logger import globalLogPublisher
from pyetcd.transport.net.reactor.reactor import install
install()
from twisted.internet import reactor
before = time.time()
assert before <= reactor.seconds() <= time.time() and reactor.callLater(60, print).getTime() > before
globalLogPublisher.addObserver(lambda event: "log_failure" in event and print(event["log_failure"].type.__name__))
reactor.callLater(0, lambda: 1 / 0)
reactor.callLater(0, reactor.stop)
reactor.run()
"""
    done = subprocess.run([sys.executable, "-P", "-c", program], capture_output=True, text=True, timeout=120)
    assert done.stdout == "ZeroDivisionError\n", done.stderr


def test_installed_reactor_reaps_child_processes_and_closes_connections_at_shutdown() -> None:
    """The child closes its pipes before it exits, so only SIGCHLD reports the exit."""
    program = """
from pyetcd.transport.net.reactor.reactor import install
install()
from twisted.internet import protocol, reactor
class Child(protocol.ProcessProtocol):
    def processEnded(self, reason):
        print("child ended")
        reactor.connectTCP("127.0.0.1", port.getHost().port, protocol.ClientFactory.forProtocol(protocol.Protocol))
class Accepted(protocol.Protocol):
    def connectionMade(self):
        reactor.stop()
    def connectionLost(self, reason):
        print(reason.type.__name__)
factory = protocol.Factory.forProtocol(Accepted)
factory.stopFactory = lambda: print("factory stopped")
port = reactor.listenTCP(0, factory, interface="127.0.0.1")
reactor.callLater(0, reactor.spawnProcess, Child(), "/bin/sh", ["sh", "-c", "exec <&- >&- 2>&-; sleep 0.1"], None)
reactor.run()
"""
    done = subprocess.run([sys.executable, "-P", "-c", program], capture_output=True, text=True, timeout=120)
    assert (done.stdout, done.stderr) == ("child ended\nfactory stopped\nConnectionLost\n", "")


def test_link_local_ipv6_address_keeps_its_zone_id_when_converted_for_twisted() -> None:
    """The host that is used for certificate checks omits the zone ID."""
    index, interface = socket.if_nameindex()[0]
    address = to_twisted_address(("fe80::1", 2379, 0, index))
    assert address == IPv6Address("TCP", f"fe80::1%{interface}", 2379, 0, index)
    assert address_host(address) == "fe80::1"


@KINDS
def test_failed_listen_and_connect_raise_twisted_errors(kind: Kind) -> None:
    async def scene(reactor: LoopReactor) -> None:
        with socket.create_server(("127.0.0.1", 0)) as taken:
            port = taken.getsockname()[1]
            with pytest.raises(CannotListenError):
                reactor.listenTCP(port, Factory(), interface="127.0.0.1")
        with pytest.raises(ConnectionRefusedError) as refused:
            await TCP4ClientEndpoint(reactor, "127.0.0.1", port).connect(Factory.forProtocol(Echo))
        assert isinstance(refused.value.__cause__, OSError)
        with pytest.raises(ConnectingCancelledError):
            connecting = TCP4ClientEndpoint(reactor, "127.0.0.1", port).connect(Factory.forProtocol(Echo))
            connecting.cancel()
            await connecting
        await turn(reactor)

    run(scene, kind)


@KINDS
def test_twisted_web_server_runs_on_the_reactor(kind: Kind) -> None:
    async def scene(reactor: LoopReactor) -> bytearray:
        port = reactor.listenTCP(0, page_site(reactor), interface="127.0.0.1")
        client = await TCP4ClientEndpoint(reactor, "127.0.0.1", port.getHost().port).connect(
            Factory.forProtocol(Hearing)
        )
        client.transport.write(b"GET /large HTTP/1.0\r\n\r\n")
        await client.lost
        await port.stopListening()
        heard: bytearray = client.heard
        return heard.partition(b"\r\n\r\n")[2]

    assert run(scene, kind) == bytes(160 * 65536)


def test_running_the_asyncio_based_reactor_does_not_install_the_global_twisted_reactor() -> None:
    """An application can run its own reactor alongside any number of LoopReactor instances."""
    script = """
import sys
from twisted.python import threadable
from tests.transport.net.on_reactor import run, turn

async def scene(reactor):
    await turn(reactor)

run(scene)
assert "twisted.internet.reactor" not in sys.modules and threadable.ioThread is None
"""
    subprocess.run([sys.executable, "-c", script], cwd=Path(__file__).parents[3], check=True)
