"""A server can be stopped at any stage, and a failed construction leaks no resources."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest
from twisted.internet.defer import Deferred

from pyetcd.errors import Stopped
from pyetcd.launch.ports import free_port
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.bootstrap import StartError
from pyetcd.server.ports.listeners import ListenError
from pyetcd.server.server import Server
from pyetcd.transport.http2.grpc_method import Metadata
from pyetcd.transport.net.reactor.reactor import LoopReactor
from tests.api.rpc.recorded_call import RecordedCall
from tests.server.many_servers import new_server, open_files
from tests.transport.net.on_reactor import run
from tests.upstream_tools import require_raft_extension


def is_free(address: str) -> bool:
    host, port = address.rsplit(":", 1)
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) != 0


async def built(server: Server) -> None:
    pass


async def started(server: Server) -> None:
    await server.start()


async def serving(server: Server) -> None:
    await server.start()
    server.serve()


@pytest.mark.parametrize("moment", [built, started, serving])
def test_stopping_the_server_frees_its_listen_address_at_every_lifecycle_stage(
    moment: Callable[[Server], Awaitable[None]],
) -> None:
    async def live(reactor: LoopReactor) -> None:
        server = new_server(reactor, "memory", "m")
        await moment(server)
        (address,) = server.addresses
        assert not is_free(address)
        await server.stop()
        assert is_free(address)

    run(live)


def test_start_raises_an_exception_if_the_server_is_stopped_during_startup() -> None:
    async def live(reactor: LoopReactor) -> None:
        server = new_server(reactor, "memory", "m")
        starting = server.start()
        await server.stop()
        with pytest.raises(Stopped):
            await starting

    run(live)


def test_server_leaves_no_files_open_if_its_constructor_fails(tmp_path: Path) -> None:
    """The data directory is in use. The second server releases its address, and the first keeps running."""

    async def live(reactor: LoopReactor) -> None:
        first = new_server(reactor, str(tmp_path), "m")
        files = open_files()
        with pytest.raises(StartError, match="in use by another server"):
            new_server(reactor, str(tmp_path), "m")
        assert open_files() == files
        await serving(first)
        await first.stop()

    run(live)


def test_request_with_an_unknown_auth_token_waits_if_the_cluster_has_other_members(
    tmp_path: Path,
) -> None:
    """An unknown token may come from another member. This applies immediately, and to clients of every API version."""
    require_raft_extension()

    async def live(reactor: LoopReactor) -> None:
        server = new_server(reactor, str(tmp_path), "m")
        await serving(server)
        router = server.parts.services.router
        path = b"/etcdserverpb.KV/Range"
        headers = Metadata(path, b"", ((b"client-api-version", b"3.7"), (b"token", b"aaaaaaaaaaaaaaaa.999999")))
        versioned = router.variant(headers, router.methods[path])
        server.parts.member.auth.enabled = True
        grown: Deferred[None] = Deferred()
        server._switch_to_multi_node(partial(grown.callback, None))
        await grown
        for method in (router.methods[path], versioned):
            call = RecordedCall(rpc.RangeResponse)
            call.metadata = headers
            method.start(call, b"")
            assert call.open
        await server.stop()

    run(live)


def test_second_member_on_the_same_peer_address_fails_with_address_in_use() -> None:
    """Neither member listens while it loads, so the conflict is detected when the second starts to serve."""

    async def live(reactor: LoopReactor) -> None:
        port = free_port()
        first, second = (
            new_server(reactor, "memory", name, f"--listen-peer-urls=http://127.0.0.1:{port}") for name in "mn"
        )
        await started(first)
        first.serve()
        await started(second)
        with pytest.raises(ListenError, match=f"listen tcp 127.0.0.1:{port}: listen: address already in use"):
            second.serve()
        await second.stop()
        await first.stop()

    run(live)


@pytest.mark.parametrize(
    ("advertised", "is_queued"), [("127.0.0.1:{}", False), ("localhost:{}", False), ("127.0.0.1:1", True)]
)
def test_starting_member_queues_peer_connections_only_behind_a_proxy(advertised: str, is_queued: bool) -> None:
    async def live(reactor: LoopReactor) -> None:
        port = free_port()
        url = f"http://{advertised.format(port)}"
        flags = (f"--listen-peer-urls=http://127.0.0.1:{port}", f"--initial-advertise-peer-urls={url}")
        server = new_server(reactor, "memory", "m", *flags, f"--initial-cluster=default={url}")
        assert is_free(f"127.0.0.1:{port}") != is_queued
        await started(server)
        server.serve()
        assert not is_free(f"127.0.0.1:{port}")
        await server.stop()

    run(live)
