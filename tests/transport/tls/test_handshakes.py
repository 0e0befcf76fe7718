"""TLS handshakes with silent clients, many clients, fragmented input and mixed ports, using lowered timeouts."""

from __future__ import annotations

import asyncio
import functools
import gc
import socket
import ssl
import weakref
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.http2.frames import PREFACE, settings_frame
from pyetcd.transport.net import tls_handshake
from pyetcd.transport.net.address import bind, parse_url
from pyetcd.transport.net.handshake_limiter import HandshakeQueue
from pyetcd.transport.net.listener import PortFactory
from pyetcd.transport.net.reactor.reactor import LoopReactor
from pyetcd.transport.net.server_port import Port, TLSOptions
from pyetcd.transport.net.tls_handshake import ServerHandshake
from pyetcd.transport.net.twisted_event_loop import ReactorLoop
from pyetcd.transport.tls.client_identity import peer_common_name
from pyetcd.transport.tls.contexts import ServerContexts
from pyetcd.transport.tls.listener_policy import Rejection, TLSPolicy
from pyetcd.transport.tls.settings import TLSInfo
from tests.plugins.cleanup import after_test
from tests.transport.http2.peer import EchoRouter, Raw, message


@pytest.fixture(autouse=True)
def no_handshake_timeout(monkeypatch):
    """On a busy machine, 30 concurrent handshakes can take longer than the real timeout."""
    monkeypatch.setattr(tls_handshake, "HANDSHAKE_TIMEOUT", 3600.0)


class Silent:
    def info(self, message: str, /, **_fields: object) -> None: ...

    warn = info


class Listening:
    """A listening port with its certificates and a record of the rejected connections."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)
        self.client: CertKeyPair = self.authority.issue("alice", "alice")
        self.rejected: list[Rejection] = []
        self.peers: list[str] = []
        self.steps: list[int] = []

    async def open(self, *, only: bool = True, demanding: bool = False) -> None:
        reactor = LoopReactor(asyncio.get_running_loop())
        after_test.callback(reactor.close)
        turns = ReactorLoop(reactor)
        pair = self.authority.server()
        info = TLSInfo(cert_file=pair.cert, key_file=pair.key, trusted_ca_file=self.authority.file if demanding else "")
        security = TLSPolicy(ServerContexts(info, Silent()), self.rejected.append, run_on_thread=lambda job, done: None)
        secured = TLSOptions(security, HandshakeQueue(turns), self._connection, required=only)
        listening = self.listening = bind(parse_url("https://127.0.0.1:0"))
        self.address = listening.getsockname()
        self.port = Port(turns, self._connection, None, "test", tls_options=secured)  # type: ignore[arg-type]
        factory = PortFactory(self.port)
        self.server = reactor.adoptStreamPort(listening.fileno(), listening.family, factory)

    def _connection(self, **more: Any) -> Connection:
        self.peers.append(more["peer"])
        return functools.partial(Connection, EchoRouter())(**more)

    async def connect(self, client: CertKeyPair | None = None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = ssl.create_default_context(cafile=self.authority.file)
        context.set_alpn_protocols(["h2"])
        if client is not None:
            context.load_cert_chain(*client)
        return await asyncio.open_connection(*self.address, ssl=context, server_hostname="localhost")

    async def echo(self, *ends: Any) -> None:
        """Send one request over an open connection."""
        reader, writer = ends
        writer.write(PREFACE + settings_frame({}) + Raw(greet=False).call(1, b"hello"))
        received = b""
        while message(b"hello") not in received:
            data = await asyncio.wait_for(reader.read(65536), 20)
            assert data, received
            received += data
        writer.close()

    async def until(self, true: Callable[[], object]) -> None:
        async with asyncio.timeout(20):
            while not true():
                await asyncio.sleep(0.005)


def play(folder: Path, scene: Callable[[Listening], Awaitable[None]]) -> None:
    listening = Listening(folder)

    async def run() -> None:
        try:
            await scene(listening)
        finally:
            listening.server.stopListening()
            listening.listening.close()
            listening.port.abort()
            await asyncio.sleep(0)

    asyncio.run(run())


def test_silent_clients_allocate_no_tls_state_and_do_not_block_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Silent clients are logged and disconnected when the handshake times out."""
    made = []
    monkeypatch.setattr(ssl, "MemoryBIO", functools.partial(_counting, made, ssl.MemoryBIO))

    async def scene(at: Listening) -> None:
        await at.open()
        silent = [socket.create_connection(at.address) for _ in range(60)]
        half = socket.create_connection(at.address)
        half.sendall(b"\x16\x03\x01\x02\x00\x01")
        await at.until(lambda: at.port.opened == 61)
        assert not made
        await at.echo(*await at.connect())
        for link in tuple(at.port.others):
            link._expired()  # type: ignore[attr-defined]
        await at.until(lambda: len(at.rejected) == 61)
        assert {rejection.error.split(": ", 1)[1] for rejection in at.rejected} == {"i/o timeout"}
        for connection in (*silent, half):
            connection.close()

    play(tmp_path, scene)


def _counting(made: list[int], make: Callable[[], Any]) -> Any:
    made.append(1)
    return make()


def test_silent_client_is_rejected_after_the_handshake_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls_handshake, "HANDSHAKE_TIMEOUT", 0.01)

    async def scene(at: Listening) -> None:
        await at.open()
        with socket.create_connection(at.address) as silent:
            await at.until(lambda: at.rejected)
            own, other = (f"127.0.0.1:{port}" for port in (at.address[1], silent.getsockname()[1]))
            assert at.rejected[0].error == f"read tcp {own}->{other}: i/o timeout"
            assert at.rejected[0].remote == other
        await at.until(lambda: not at.port.others)

    play(tmp_path, scene)


def test_handshake_sent_byte_by_byte_succeeds(tmp_path: Path) -> None:
    async def scene(at: Listening) -> None:
        await at.open()
        context = ssl.create_default_context(cafile=at.authority.file)
        context.set_alpn_protocols(["h2"])
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
        reader, writer = await asyncio.open_connection(*at.address)
        while True:
            try:
                client.do_handshake()
                break
            except ssl.SSLWantReadError:
                for byte in outgoing.read():
                    writer.write(bytes((byte,)))
                    await asyncio.sleep(0)
                incoming.write(await asyncio.wait_for(reader.read(65536), 20))
        client.write(PREFACE + settings_frame({}) + Raw(greet=False).call(1, b"hello"))
        for byte in outgoing.read():
            writer.write(bytes((byte,)))
            await asyncio.sleep(0)
        received = b""
        while message(b"hello") not in received:
            incoming.write(await asyncio.wait_for(reader.read(65536), 20))
            while incoming.pending:
                try:
                    received += client.read(65536)
                except ssl.SSLWantReadError:
                    break
        writer.close()

    play(tmp_path, scene)


def test_server_runs_only_a_few_tls_handshake_steps_in_each_event_loop_iteration(tmp_path: Path) -> None:

    async def scene(at: Listening) -> None:
        await at.open()
        steps: list[int] = []
        turn = 0
        step = ServerHandshake._step

        def counted(link: ServerHandshake) -> None:
            steps.append(turn)
            step(link)

        pytest.MonkeyPatch().setattr(ServerHandshake, "_step", counted)
        try:
            loop = asyncio.get_running_loop()

            def next_turn() -> None:
                nonlocal turn
                turn += 1
                loop.call_soon(next_turn)

            next_turn()
            ends = await asyncio.gather(*(at.connect() for _ in range(30)))
            assert len(steps) >= 30
            # Two loop iterations may have the same number.
            assert max(steps.count(number) for number in set(steps)) <= 4
            for reader, writer in ends:
                await at.echo(reader, writer)
        finally:
            ServerHandshake._step = step  # type: ignore[method-assign]

    play(tmp_path, scene)


def test_server_limits_buffered_client_data_while_a_tls_handshake_is_delayed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With many concurrent handshakes, the next step is delayed, and data must not accumulate during the delay."""
    monkeypatch.setattr(ServerHandshake, "_step", lambda link: None)

    async def scene(at: Listening) -> None:
        await at.open()
        hello = ssl.MemoryBIO()
        client = ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="localhost")
        with pytest.raises(ssl.SSLWantReadError):
            client.do_handshake()
        _, writer = await asyncio.open_connection(*at.address)
        writer.write(hello.read() + bytes(20_000_000))
        while not (others := [link for link in at.port.others if getattr(link, "_paused", False)]):
            await asyncio.sleep(0.01)
        for _ in range(100):
            await asyncio.sleep(0)
        assert others[0]._incoming.pending < 1_000_000  # type: ignore[attr-defined]
        writer.transport.abort()

    play(tmp_path, scene)


def test_plaintext_and_tls_are_served_on_one_port(tmp_path: Path) -> None:
    async def scene(at: Listening) -> None:
        await at.open(only=False, demanding=True)
        await at.echo(*await asyncio.open_connection(*at.address))
        await at.echo(*await at.connect(at.client))
        assert [peer_common_name(peer) for peer in at.peers] == [None, "alice"]
        assert at.peers[1].startswith("127.0.0.1:")
        reader, writer = await asyncio.open_connection(*at.address)
        writer.write(b"nonsense\r\n\r\n")
        assert await asyncio.wait_for(reader.read(10), 20) == b""
        assert at.rejected[-1].error == "tls: first record does not look like a TLS handshake"

    play(tmp_path, scene)


def test_disconnect_during_the_handshake_is_reported_as_eof_without_a_warning(tmp_path: Path) -> None:
    async def scene(at: Listening) -> None:
        await at.open()
        socket.create_connection(at.address).close()
        await at.until(lambda: at.rejected)
        assert (at.rejected[0].error, at.rejected[0].quiet) == ("EOF", True)
        await at.until(lambda: not at.port.others)

    play(tmp_path, scene)


@pytest.mark.parametrize("only", [True, False])
def test_closed_connection_is_freed_without_the_garbage_collector(tmp_path: Path, only: bool) -> None:
    """The garbage collector rarely scans old objects (process.serve), so a connection must not depend on it."""
    kept: list[weakref.ref[Any]] = []

    async def scene(at: Listening) -> None:
        await at.open(only=only)
        secure_ends = await at.connect()
        ends = secure_ends if only else await asyncio.open_connection(*at.address)
        ends[1].write(PREFACE + settings_frame({}) + Raw(greet=False).call(1, b"hello"))
        await at.until(lambda: at.port.sessions)
        kept.extend(weakref.ref(each) for session in at.port.sessions for each in (session, session.connection))
        ends[1].close()
        secure_ends[1].close()
        await at.until(lambda: not at.port.sessions and not at.port.others)
        await at.until(lambda: not any(each() for each in kept))

    gc.collect()
    gc.disable()
    try:
        play(tmp_path, scene)
    finally:
        gc.enable()
    assert len(kept) >= 2


def test_stop_closes_connections_with_unfinished_handshakes(tmp_path: Path) -> None:
    async def scene(at: Listening) -> None:
        await at.open()
        with socket.create_connection(at.address):
            reader, writer = await at.connect()
            writer.write(PREFACE + settings_frame({}))
            await at.until(lambda: at.port.sessions)
            stopped = at.port.stop(0.05)
            await at.until(lambda: stopped.called)
            assert not at.port.sessions and not at.port.others and not at.rejected
            assert await asyncio.wait_for(reader.read(), 20)

    play(tmp_path, scene)
