"""Smoke checks that send each kind of request to one member with etcdctl. A failure raises AssertionError."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pyetcd.conformance.wire.client import connect

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import Cluster
from tests.upstream_tools import require_tool

TXN = """value("{key}") = "1"

put {key} 2

get {key}

"""


def check_all_requests(cluster: Cluster, name: str) -> None:
    """Check keys, transactions, leases, watches, users, alarms, the member list, a lock and a snapshot."""
    _keys(cluster, name)
    _lease(cluster, name)
    _users(cluster, name)
    assert not cluster.ask(name, "alarm", "disarm") and not cluster.ask(name, "alarm", "list")
    assert len(cluster.ask(name, "member", "list").splitlines()) == len(cluster.members)
    assert cluster.ask(name, "lock", "lock", "echo", "held") == "held"
    _backup(cluster, name)


def _keys(cluster: Cluster, name: str) -> None:
    key = f"key/{name}"
    cluster.ask(name, "put", key, "1")
    assert "SUCCESS" in cluster.ask(name, "txn", stdin=TXN.format(key=key))
    assert _watched(cluster, name, key) == ["PUT", key]
    assert cluster.ask(name, "get", key, "--print-value-only") == "2"
    assert cluster.ask(name, "del", key) == "1"
    cluster.ask(name, "compact", str(cluster.status(name)["header"]["revision"]))
    cluster.ask(name, "put", key, "last")


def _watched(cluster: Cluster, name: str, key: str) -> list[str]:
    """Watch from the current revision, and return the type and key of the first event."""
    revision = cluster.status(name)["header"]["revision"]
    command = [
        str(require_tool("etcdctl")),
        f"--endpoints={cluster.members[name].endpoint}",
        "watch",
        key,
        f"--rev={revision}",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watching:
        assert watching.stdout is not None
        try:
            return [watching.stdout.readline().strip() for _ in range(2)]
        finally:
            watching.kill()


def _lease(cluster: Cluster, name: str) -> None:
    """Grant and revoke a lease on this member. Every member must be able to renew it and list its keys."""
    lease = cluster.ask(name, "lease", "grant", "1000").split()[1]
    cluster.ask(name, "put", "leased", name, f"--lease={lease}")
    for other in cluster.members:
        assert "keepalived" in cluster.ask(other, "lease", "keep-alive", "--once", lease)
        assert "[leased]" in cluster.ask(other, "lease", "timetolive", "--keys", lease)
    cluster.ask(name, "lease", "revoke", lease)
    assert not cluster.ask(name, "get", "leased")


def _users(cluster: Cluster, name: str) -> None:
    """Check that every member enforces users and permissions that were created through this member."""
    for step in (
        "user add root:root", "user grant-role root root", "role add some", "role grant-permission some readwrite k",
        "user add one:one", "user grant-role one some", "auth enable",
    ):  # fmt: skip
        cluster.ask(name, *step.split())
    try:
        for other in cluster.members:
            cluster.ask(other, "--user=one:one", "put", "k", other)
            assert cluster.ask(other, "--user=root:root", "get", "k", "--print-value-only") == other
    finally:
        cluster.ask(name, "--user=root:root", "auth", "disable")
    for step in ("user delete one", "role delete some", "user delete root"):
        cluster.ask(name, *step.split())


def _backup(cluster: Cluster, name: str) -> None:
    """Check that upstream etcdutl accepts a snapshot from the member."""
    path = cluster.folder / "backup"
    cluster.ask(name, "snapshot", "save", str(path))
    assert run_etcdutl("snapshot", "status", str(path))
    path.unlink()


def run_etcdutl(*arguments: str | Path) -> str:
    """Run etcdutl, assert that it succeeds, and return its output."""
    done = subprocess.run([str(require_tool("etcdutl")), *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def write(endpoint: str, count: int) -> None:
    """Append ``count`` small entries to the Raft log."""
    with connect(endpoint) as channel, ThreadPoolExecutor(20) as pool:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        requests = [rpc.PutRequest(key=b"many/%d" % (n % 50), value=b"%d" % n) for n in range(count)]
        list(pool.map(lambda request: put(request.SerializeToString(), timeout=60), requests))
