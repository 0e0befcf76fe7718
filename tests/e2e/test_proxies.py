"""Through either of etcd's two proxies, clients get the same responses from upstream etcd and from pyetcd."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.transcript import Background, Pair, Side
from tests.servers import UPSTREAM_ETCD, Server
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

OWN_FLAGS = {"gateway": [], "grpc-proxy": ["--advertise-client-url=127.0.0.1:23790"]}


class Proxy(Server):
    """An etcd proxy, which the tests use as a server with its own endpoint."""

    def __init__(self, kind: str, behind: Server, folder: Path) -> None:
        super().__init__([*UPSTREAM_ETCD, kind, "start"], folder, OWN_FLAGS[kind])
        self._behind = behind

    def arguments(self) -> list[str]:
        return [*self.command, f"--endpoints={self._behind.endpoint}", f"--listen-addr={self.endpoint}", *self.flags]

    def is_ready(self) -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.client_port)) == 0


@pytest.fixture(scope="module", params=OWN_FLAGS)
def pair(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    require_tool("etcdctl")
    servers = (request.getfixturevalue("official"), request.getfixturevalue("ours"))
    with ExitStack() as stack:
        folder = tmp_path_factory.mktemp(request.param)
        yield Pair(*(stack.enter_context(Proxy(request.param, each, folder / each.folder.name)) for each in servers))


def test_keys_and_transactions_through_proxy_match_etcd(pair: Pair) -> None:
    pair.same("put", "a", "1", "-w", "json")
    pair.same("get", "a", "-w", "json")
    pair.same("get", "", "--prefix", "--consistency=s", "-w", "json")
    pair.same("txn", "-w", "json", stdin='value("a") = "1"\n\nput b 2\n\nget a\n\n')
    pair.same("del", "a", "--prev-kv", "-w", "json")
    pair.same("get", "a", "--rev=100000", status=1)


def test_leases_and_locks_through_proxy_match_etcd(pair: Pair) -> None:
    # The gRPC proxy can drop its first keep-alive response, and then answers after a third of the TTL. That delay must
    # fit in the 120 s that a command may take.
    pair.grant("session", 180)
    pair.same("put", "leased", "1", "--lease={session}")
    pair.same("lease", "keep-alive", "--once", "{session}")
    pair.same("lease", "timetolive", "--keys", "{session}")
    pair.same("lease", "revoke", "{session}")
    pair.same("get", "leased", "-w", "json")
    # etcdctl does not revoke the lock's lease. Its expiry would raise each server's Raft index at a different time.
    assert pair.same("lock", "--ttl=3600", "jobs", "echo", "held") == "held\n"


def test_watches_through_proxy_match_etcd(pair: Pair) -> None:
    """The gRPC proxy merges two watches of one key after they have caught up."""
    pair.same("put", "watched", "1")

    def watch(side: Side) -> list[list[str]]:
        arguments = ("watch", "watched", "--rev=1")
        with Background(side, *arguments) as one, Background(side, *arguments) as other:
            assert len(one.wait_for(3)) == len(other.wait_for(3)) == 3
            assert side.run("put", "watched", "2").status == 0
            return [one.wait_for(6), other.wait_for(6)]

    expected, got = pair.both(watch)
    assert got == expected == [["PUT\n", "watched\n", "1\n", "PUT\n", "watched\n", "2\n"]] * 2
    pair.same("del", "watched")


def test_maintenance_commands_through_proxy_match_etcd(pair: Pair) -> None:
    pair.same("endpoint", "health")
    pair.same("endpoint", "status", "-w", "json")
    pair.same("alarm", "list")
    pair.same("member", "list", "-w", "json")
