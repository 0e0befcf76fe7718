"""After each of a series of mostly rejected requests, etcd and pyetcd export the same metric families.

Many families appear only after the first relevant event.
"""

from __future__ import annotations

import urllib.request
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.clusters.raw_requests import Connection
from tests.e2e.metrics_page import Page, scrape
from tests.servers import UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool

OWN, STRANGER = 0xB71F75320DC06A6C, 77
COUNTED = (
    "etcd_debugging_server_alarms",
    "etcd_network_known_peers",
    "etcd_network_snapshot_receive_failures",
    "etcd_server_learner_promote_failures",
)
"""The metric families whose values must also match."""
NOSPACE, CORRUPT = 1, 2
ACTIVATE, DEACTIVATE = 1, 2


class Client(Connection):
    """A client whose requests may be rejected. ``learner`` is the ID of the added member."""

    def __init__(self, server: Server) -> None:
        self.server = server
        super().__init__(server.endpoint, wait_for_ready=True)
        self.learner = 0

    def call(self, method: str, request: Any) -> bytes:
        try:
            return super().call(method, request)
        except grpc.RpcError:
            return b""

    def stream(self, method: str, message: bytes) -> None:
        """Send one message on a stream, and read all responses."""
        stub = self.channel.stream_stream(f"/etcdserverpb.{method}", bytes, bytes)
        with suppress(grpc.RpcError):
            list(stub(iter([message]), wait_for_ready=True, timeout=60))

    def post(self, path: str, body: bytes | None = b"x") -> None:
        """Send a POST request to the peer port."""
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{self.server.peer_port}{path}", data=body).close()
        except HTTPError as refused:
            refused.close()

    def add_learner(self) -> None:
        request = rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"], isLearner=True)
        self.learner = rpc.MemberAddResponse.FromString(self.call("Cluster/MemberAdd", request)).member.ID


def promotions(client: Client) -> None:
    client.add_learner()
    for id in (STRANGER, OWN, client.learner):
        client.call("Cluster/MemberPromote", rpc.MemberPromoteRequest(ID=id))
        client.post(f"/members/promote/{id}")


def removals(client: Client) -> None:
    for _ in range(2):
        client.call("Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=client.learner))


def alarms(client: Client) -> None:
    for action in (ACTIVATE, ACTIVATE, DEACTIVATE, DEACTIVATE):
        for member, alarm in ((OWN, NOSPACE), (STRANGER, CORRUPT)):
            client.call("Maintenance/Alarm", rpc.AlarmRequest(action=action, memberID=member, alarm=alarm))  # type: ignore[arg-type]


def requests(client: Client) -> None:
    client.call("KV/Range", rpc.RangeRequest())
    client.call("KV/Put", rpc.PutRequest(key=b"a", lease=9))
    client.call("KV/Compact", rpc.CompactionRequest(revision=100))
    client.call("KV/Txn", rpc.TxnRequest(success=[rpc.RequestOp()]))
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=4))
    client.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=4, TTL=10**12))
    client.call("Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=3))
    client.call("Maintenance/HashKV", rpc.HashKVRequest(revision=99))
    client.call("Auth/AuthEnable", rpc.AuthEnableRequest())
    client.call("Auth/Authenticate", rpc.AuthenticateRequest(name="x", password="y"))


def streams(client: Client) -> None:
    for method in ("Watch/Watch", "Lease/LeaseKeepAlive"):
        client.stream(method, b"\x0a\xff")
        client.stream(method, b"\x0a" * 3_000_000)


def bystanders(client: Client) -> None:
    for path in ("/raft", "/raft/snapshot", "/raft/stream/message/7", "/raft/probing"):
        client.post(path)
        client.post(path, None)


STEPS: tuple[Callable[[Client], None], ...] = (promotions, removals, alarms, requests, streams, bystanders)


@pytest.fixture
def clients(tmp_path: Path) -> Iterator[tuple[Client, Client]]:
    require_tool("etcd")
    official, ours = Server(UPSTREAM_ETCD, tmp_path / "official"), Server(command_under_test(), tmp_path / "ours")
    try:
        for server in (official, ours):
            server.start()
        yield Client(official), Client(ours)
    finally:
        for server in (official, ours):
            server.kill()


def families(page: Page) -> set[str]:
    return {line.split()[2] for line in page.comments if line.startswith("# TYPE")}


def has_failed_to_reach_learner(client: Client) -> bool:
    """Return whether the server has counted a failed message. The server contacts its learner in the background."""
    return "etcd_network_peer_sent_failures_total" in families(scrape(client.server))


def counts(client: Client, page: Page) -> dict[Any, str]:
    """Return the samples of the COUNTED families. The learner's ID is masked, because it differs between runs."""
    learner = f"{client.learner:x}"
    return {
        (name, frozenset((label, "learner" if value == learner else value) for label, value in labels)): number
        for (name, labels), number in page.samples.items()
        if name in COUNTED
    }


def test_metric_families_match_etcd_after_each_rejected_request(clients: tuple[Client, Client]) -> None:
    for step in STEPS:
        for client in clients:
            step(client)
        eventually(lambda: all(map(has_failed_to_reach_learner, clients)))
        official, ours = (scrape(client.server) for client in clients)
        assert families(ours) == families(official), step.__name__
        assert counts(clients[1], ours) == counts(clients[0], official), step.__name__
