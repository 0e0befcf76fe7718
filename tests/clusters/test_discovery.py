"""Cluster bootstrap through a discovery service and through DNS."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from tests.clusters.cluster import Cluster, eventually
from tests.clusters.dns_server import DnsServer, can_redirect
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, NotReady, Server, command_under_test, etcdctl

pytestmark = pytest.mark.all

SIZE = "/_etcd/registry/secret/_config/size"
LONG_TIMEOUTS = ("--discovery-dial-timeout=60s", "--discovery-request-timeout=60s")
"""A busy machine can exceed the default timeouts of two and five seconds."""


def without_list(flags: Sequence[str]) -> tuple[str, ...]:
    return tuple(flag for flag in flags if not flag.startswith("--initial-cluster="))


class Unlisted(Server):
    """A member that starts without --initial-cluster."""

    def arguments(self) -> list[str]:
        return list(without_list(super().arguments()))


def unlisted(cluster: Cluster) -> None:
    for member in cluster.members.values():
        member.__class__ = Unlisted


@pytest.mark.parametrize(("kinds", "service"), [("ppp", "o"), ("opo", "p")])
def test_cluster_bootstraps_through_discovery_service(kinds: str, service: str, tmp_path: Path) -> None:
    with Cluster(service, tmp_path / "service") as meeting:
        endpoint = meeting.members["a"].endpoint
        meeting.ask("a", "put", SIZE, str(len(kinds)))
        flags = ["--discovery-token=secret", f"--discovery-endpoints=http://{endpoint}", *LONG_TIMEOUTS]
        cluster = Cluster(kinds, tmp_path, flags)
        unlisted(cluster)
        with cluster:
            cluster.ask("b", "put", "key", "value")
            assert eventually(cluster.in_step)
            names = [
                member["name"] for member in json.loads(cluster.ask("a", "member", "list", "-w", "json"))["members"]
            ]
            assert sorted(names) == ["a", "b", "c"]
            cluster.members["b"].stop()
            cluster.start("b")


def secure_service(folder: Path, authority: Authority) -> Server:
    """Return an etcd server that requires a client certificate from ``authority``."""
    pair = authority.server()
    server = Server(UPSTREAM_ETCD, folder)
    server.flags = (
        f"--listen-client-urls=https://{server.endpoint}",
        f"--cert-file={pair.cert}",
        f"--key-file={pair.key}",
        f"--trusted-ca-file={authority.file}",
        "--client-cert-auth",
        LOW_BCRYPT_COST,
    )
    return server


@pytest.mark.parametrize("checked", [True, False], ids=["checked", "unchecked"])
def test_cluster_bootstraps_through_discovery_service_with_tls_and_auth(checked: bool, tmp_path: Path) -> None:
    """etcd and pyetcd accept the same flags. If the endpoint has no scheme, the flags determine whether TLS is used."""
    authority = Authority(tmp_path / "ca")
    own = authority.issue("own", "own")
    service = secure_service(tmp_path / "service", authority)
    service.start()
    try:
        tls = (f"--cacert={authority.file}", f"--cert={own.cert}", f"--key={own.key}")
        for words in (f"put {SIZE} 2", "user add root:word", "user grant-role root root", "auth enable"):
            assert etcdctl(service.endpoint, *tls, *words.split()).returncode == 0
        flags = ["--discovery-token=secret", "--discovery-user=root", "--discovery-password=word", *LONG_TIMEOUTS]
        flags += [f"--discovery-cert={own.cert}", f"--discovery-key={own.key}"]
        if checked:
            flags += [f"--discovery-endpoints=https://{service.endpoint}", f"--discovery-cacert={authority.file}"]
        else:
            flags += [f"--discovery-endpoints={service.endpoint}", "--discovery-insecure-skip-tls-verify"]
        cluster = Cluster("op", tmp_path, flags)
        unlisted(cluster)
        with cluster:
            cluster.ask("b", "put", "key", "value")
            assert eventually(cluster.in_step)
    finally:
        service.kill()


@pytest.mark.parametrize("command", [UPSTREAM_ETCD, command_under_test()], ids=["etcd", "pyetcd"])
def test_discovery_fails_if_the_size_key_is_missing_or_invalid_or_if_the_cluster_is_full(
    command: Sequence[str], tmp_path: Path
) -> None:
    with Cluster("o", tmp_path / "service") as meeting:
        endpoint = meeting.members["a"].endpoint
        flags = ["--discovery-token=secret", f"--discovery-endpoints={endpoint}", *LONG_TIMEOUTS]
        cases = {None: "size key not found", "many": "size key is bad", "-1": "size key is bad", "1": "cluster is full"}
        for size, text in cases.items():
            if size is not None:
                assert etcdctl(endpoint, "put", SIZE, "--", size).returncode == 0
            assert etcdctl(endpoint, "put", "/_etcd/registry/secret/members/1", "x=http://127.0.0.1:1").returncode == 0
            server = Unlisted(command, tmp_path / str(size), flags)
            with pytest.raises(NotReady, match=rf"failed to join discovery cluster \(discovery: {text}\)"):
                server.start()


def peer_certificate(folder: Path) -> list[str]:
    """Return the peer TLS flags. The certificate lists every member's host and the domain, which etcd requires."""
    authority = Authority(folder / "ca")
    names = ["cluster.test", *(f"{name}.cluster.test" for name in "abc")]
    pair = authority.issue("peer", "peer", dns=names, ips=["127.0.0.1"])
    files = {"cert-file": pair.cert, "key-file": pair.key, "trusted-ca-file": authority.file}
    return [f"--peer-{name}={file}" for name, file in files.items()]


@pytest.mark.skipif(not can_redirect(), reason="overriding /etc/resolv.conf for a process requires root")
@pytest.mark.parametrize(("kinds", "scheme"), [("ppp", "http"), ("opo", "http"), ("opp", "https")])
def test_cluster_bootstraps_through_dns_srv_records(kinds: str, scheme: str, tmp_path: Path) -> None:
    flags = peer_certificate(tmp_path) if scheme == "https" else []
    cluster = Cluster(kinds, tmp_path, ["--discovery-srv=cluster.test", *flags], scheme=scheme)
    unlisted(cluster)
    service = "_etcd-server-ssl" if scheme == "https" else "_etcd-server"
    services = {service: [(name, member.peer_port) for name, member in cluster.members.items()]}
    with DnsServer("cluster.test", services) as names:
        for member in cluster.members.values():
            member.command = names.command(member.command, tmp_path)
        with cluster:
            cluster.ask("b", "put", "key", "value")
            assert eventually(cluster.in_step)


@pytest.mark.skipif(not can_redirect(), reason="overriding /etc/resolv.conf for a process requires root")
@pytest.mark.parametrize("command", [UPSTREAM_ETCD, command_under_test()], ids=["etcd", "pyetcd"])
def test_startup_fails_when_srv_records_are_missing(command: Sequence[str], tmp_path: Path) -> None:
    with DnsServer("cluster.test", {}) as names:
        server = Unlisted(names.command(command, tmp_path), tmp_path, ["--discovery-srv=cluster.test"])
        with pytest.raises(NotReady) as refusal:
            server.start()
    for service in ("_etcd-server-ssl", "_etcd-server"):
        problem = (
            f"error querying DNS SRV records for {service} lookup {service}._tcp.cluster.test on {names.address}:53"
        )
        assert f"{problem}: no such host" in str(refusal.value)
