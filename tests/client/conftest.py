"""Fixtures that run the client tests against pyetcd and every supported etcd version."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Hashable, Iterator
from contextlib import nullcontext, suppress
from inspect import CORO_CREATED, getcoroutinestate
from pathlib import Path
from typing import TypeVar

import pytest

from pyetcd.client import AsyncClient, Client
from pyetcd.client.core.leases import ClientLease
from pyetcd.client.core.rpc_methods import RANGE
from pyetcd.client.core.session import ANY_KEY
from pyetcd.client.core.transport import CallFailed, NotSent, Target
from pyetcd.client.sync.coroutine_runner import run
from pyetcd.errors import LeaseNotFound
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.testing import Etcd
from tests.backup.programs import source_program
from tests.clusters.cluster import eventually
from tests.migrate.source_clusters import GrpcProxy
from tests.servers import command_under_test

A = TypeVar("A")
TIMEOUT = 60
KINDS = (
    "pyetcd",
    "etcd",
    *(pytest.param(earlier, marks=pytest.mark.all) for earlier in ("etcd-3.6", "etcd-3.5", "etcd-3.4")),
)


def command_of(kind: str) -> tuple[str, ...]:
    """Return the command that starts a server of this kind. Skip the test if its binary is not built."""
    return command_under_test() if kind == "pyetcd" else (str(source_program(kind)),)


@pytest.fixture(scope="package", params=[*KINDS, "grpc-proxy"])
def etcd(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """Yield a running server of each kind, and ``etcd grpc-proxy`` in front of etcd. All tests share the server."""
    has_proxy = request.param == "grpc-proxy"
    with (
        EtcdProcess(command_of("etcd" if has_proxy else request.param), tmp_path_factory.mktemp("etcd")) as server,
        GrpcProxy(server.endpoint, tmp_path_factory.mktemp("proxy")) if has_proxy else nullcontext(server) as front,
    ):
        yield front


@pytest.fixture
def own_etcd(tmp_path: Path) -> Iterator[EtcdProcess]:
    """Yield a dedicated server that the test may kill."""
    with EtcdProcess(command_under_test(), tmp_path) as server:
        yield server


@pytest.fixture
def client(etcd: EtcdProcess, request: pytest.FixtureRequest) -> Iterator[Client]:
    """Yield a client whose key prefix is unique to the test."""
    with Client(etcd.endpoint, prefix=f"{request.node.name}/") as one:
        yield one


@pytest.fixture(autouse=True)
def long_timeouts_with_a_server_fixture(request):
    if not {"etcd", "own_etcd", "guarded", "server"}.isdisjoint(request.fixturenames):
        request.getfixturevalue("long_timeouts")


@pytest.fixture
def long_timeouts(monkeypatch):
    """Extend the client's built-in timeouts and TTLs, because a busy machine can exceed them.

    A test that starts a server without a fixture must request this fixture.
    """
    for kind in (Client, AsyncClient):
        monkeypatch.setitem(kind.__init__.__kwdefaults__, "timeout", TIMEOUT)
        for method in (kind.lock, kind.acquire, kind.campaign, kind.register):
            monkeypatch.setitem(method.__kwdefaults__, "ttl", 2 * TIMEOUT)
    for method in (Etcd.client, Etcd.async_client):
        monkeypatch.setattr(method, "__defaults__", ("", TIMEOUT))
    for name in ("leases.REVOKE_TIMEOUT", "lock_queue.GRACE_SECONDS", "lock_queue.TRY_LOCK_SECONDS"):
        monkeypatch.setattr(f"pyetcd.client.core.{name}", TIMEOUT)


@pytest.fixture
def frequent_renewals(monkeypatch):
    """Make a client notice a lost lease or key quickly. A short TTL would do the same, but could expire too early."""
    sleep = ClientLease._sleep
    monkeypatch.setattr(ClientLease, "_sleep", lambda lease, seconds: sleep(lease, min(seconds, 0.1)))


def with_short_ttl(write):
    """Return ``write(ttl)``. Use a longer TTL if the lease expires before the write reaches the server."""
    with suppress(LeaseNotFound):
        return write(1)
    return write(20)


def wait_until_disconnected(client: Client) -> None:
    """Wait until grpcio has noticed that the client's only server has exited.

    grpcio notices a closed connection in a background thread. Until then, grpcio still sends requests on that
    connection, and a write fails with OutcomeUnknown instead of being retried.
    """
    session = client._space.session

    def request_is_not_sent() -> bool:
        with pytest.raises(CallFailed) as caught:
            run(session.transport.call(Target(session.endpoint, "", None), RANGE.path, ANY_KEY))
        return isinstance(caught.value, NotSent)

    eventually(request_is_not_sent)


class FakeTransportBase:
    """The base class of fake transports. It runs shared work directly and uses no random jitter."""

    async def run_shared(self, key: Hashable, work: Callable[[], Coroutine[object, object, A]], seconds: float) -> A:
        return await work()

    def random(self) -> float:
        return 0.5


class UnstartedTask:
    """A background task that does not run unless the test runs it."""

    def __init__(self, work: Coroutine[object, object, None]) -> None:
        self._work = work

    def cancel(self) -> None:
        if getcoroutinestate(self._work) == CORO_CREATED:
            self._work.close()
