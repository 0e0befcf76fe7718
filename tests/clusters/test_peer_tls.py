"""TLS between members, using the two-member example from etcd's documentation with HTTPS peer URLs."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from tests.clusters.cluster import Cluster, eventually
from tests.logs import wait_for_log

KINDS = ("pp", "po", "op")


def works(cluster: Cluster) -> None:
    """Check writes through each member under each leader, and then a restart."""
    for leader in cluster.members:
        cluster.move_leader(leader)
        for asked in cluster.members:
            cluster.ask(asked, "put", "key", f"{asked} {leader}")
    cluster.members["b"].kill()
    cluster.start("b")
    assert cluster.ask("b", "get", "key", "--print-value-only") == "b b"
    assert eventually(cluster.in_step)


@pytest.mark.all
@pytest.mark.parametrize("kinds", KINDS)
def test_cluster_works_with_peer_auto_tls(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path, ["--peer-auto-tls"], scheme="https") as cluster:
        works(cluster)


def certified(authority: Authority) -> list[str]:
    pair = authority.server("peer")
    return [
        f"--peer-cert-file={pair.cert}",
        f"--peer-key-file={pair.key}",
        f"--peer-trusted-ca-file={authority.file}",
        "--peer-client-cert-auth",
    ]


@pytest.mark.all
@pytest.mark.parametrize("kinds", KINDS)
def test_cluster_works_with_ca_signed_peer_certificates(kinds: str, tmp_path: Path) -> None:
    flags = certified(Authority(tmp_path / "ca"))
    with Cluster(kinds, tmp_path, flags, scheme="https") as cluster:
        works(cluster)
        cluster.add("c", "p")
        assert cluster.ask("c", "get", "key", "--print-value-only") == "b b"


@pytest.mark.all
def test_member_cannot_join_if_its_certificate_is_signed_by_an_untrusted_ca(tmp_path: Path) -> None:
    """That member takes part in no election, and the other members continue without it."""
    flags = certified(Authority(tmp_path / "ca"))
    with Cluster("ppp", tmp_path, flags, scheme="https") as cluster:
        cluster.ask("a", "put", "key", "first")
        stranger = cluster.members.pop("c")
        stranger.kill()
        stranger.flags = (*stranger.flags, *certified(Authority(tmp_path / "other")))
        stranger.launch()
        wait_for_log(cluster.members["a"], "certificate")
        cluster.ask("a", "put", "key", "second")
        assert "ready to serve client requests" not in stranger.log_text(stranger.log_start)
        stranger.kill()


@pytest.mark.all
@pytest.mark.parametrize(("kind", "scheme"), [("p", "unixs"), ("o", "unix")])  # etcd's peer sockets lack TLS.
def test_member_joins_and_forwards_lease_requests_over_unix_sockets(kind, scheme, tmp_path, monkeypatch):
    monkeypatch.setattr("tests.servers.Server.cwd", tmp_path)
    monkeypatch.setattr(Cluster, "peer_url", lambda self, name: f"{scheme}://localhost:{self.members[name].peer_port}")
    flags = [*certified(Authority(tmp_path)), "--peer-skip-client-san-verification"]
    with Cluster(kind, tmp_path, flags) as cluster:
        cluster.add("b", "p")
        cluster.move_leader("a")
        lease = cluster.ask("b", "lease", "grant", "600").split()[1]
        assert "TTL(600)" in cluster.ask("b", "lease", "keep-alive", "--once", lease)
