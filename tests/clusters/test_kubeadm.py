"""Control planes as kubeadm builds them, with the etcd flags of its manifests and members that join as learners."""

from __future__ import annotations

import json
from pathlib import Path
from urllib.request import urlopen

import pytest

from pyetcd.launch.certificates import Authority
from tests.clusters.cluster import eventually
from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl, free_ports


class Node(Server):
    """An etcd member with kubeadm's flags. ``cluster`` is the value of --initial-cluster, or "" on the first node."""

    def __init__(self, kind: str, number: int, folder: Path, pki: Authority) -> None:
        super().__init__(UPSTREAM_ETCD if kind == "o" else command_under_test(), folder / f"node{number}")
        self.name = f"node{number}"
        self.address = f"127.0.0.{number + 1}"
        self.metrics_port = next(free_ports)
        self.cluster = ""
        self._pki = pki
        self._pair = pki.issue(self.name, self.name, dns=["localhost"], ips=["127.0.0.1", self.address])

    @property
    def peer_url(self) -> str:
        return f"https://{self.address}:{self.peer_port}"

    def arguments(self) -> list[str]:
        client, pair, authority = f"https://{self.address}:{self.client_port}", self._pair, self._pki.file
        return [
            *self.command,
            f"--advertise-client-urls={client}",
            f"--cert-file={pair.cert}",
            "--client-cert-auth=true",
            f"--data-dir={self.data_dir}",
            "--feature-gates=InitialCorruptCheck=true",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={self.cluster or f'{self.name}={self.peer_url}'}",
            *(["--initial-cluster-state=existing"] if self.cluster else []),
            f"--key-file={pair.key}",
            f"--listen-client-urls=https://127.0.0.1:{self.client_port},{client}",
            f"--listen-metrics-urls=http://127.0.0.1:{self.metrics_port}",
            f"--listen-peer-urls={self.peer_url}",
            f"--name={self.name}",
            f"--peer-cert-file={pair.cert}",
            "--peer-client-cert-auth=true",
            f"--peer-key-file={pair.key}",
            f"--peer-trusted-ca-file={authority}",
            "--snapshot-count=10000",
            f"--trusted-ca-file={authority}",
            "--watch-progress-notify-interval=5s",
        ]

    def ask(self, *words: str) -> str:
        pair = self._pair
        identity = (f"--cacert={self._pki.file}", f"--cert={pair.cert}", f"--key={pair.key}")
        done = etcdctl(f"https://{self.endpoint}", *identity, *words)
        return done.stdout.decode().strip() if done.returncode == 0 else ""

    def passes(self, probe: str) -> bool:
        """Return whether a kubelet health probe succeeds."""
        try:
            with urlopen(f"http://127.0.0.1:{self.metrics_port}/{probe}", timeout=10) as answer:
                return bool(answer.status == 200)
        except OSError:
            return False


def join(nodes: list[Node], new: Node) -> None:
    """Add a learner, start it and promote it, as ``kubeadm join --control-plane`` does."""
    first = nodes[0]
    added = eventually(
        lambda: first.ask("member", "add", new.name, f"--peer-urls={new.peer_url}", "--learner", "-w", "json")
    )
    id = json.loads(added)["member"]["ID"]
    new.cluster = ",".join(f"{node.name}={node.peer_url}" for node in (*nodes, new))
    new.start()
    eventually(lambda: first.ask("member", "promote", f"{id:x}"))
    nodes.append(new)


@pytest.mark.all
@pytest.mark.parametrize("kinds", ["ppp", "opo", "pop"])
def test_three_node_kubeadm_cluster_forms_and_survives_restarts(kinds: str, tmp_path: Path) -> None:
    pki = Authority(tmp_path / "pki")
    first, *others = (Node(kind, number, tmp_path, pki) for number, kind in enumerate(kinds, 1))
    nodes = [first]
    try:
        first.start()
        assert first.ask("put", "/registry/key", "value") == "OK"
        for node in others:
            join(nodes, node)
        for node in nodes:
            assert eventually(lambda node=node: node.passes("livez") and node.passes("readyz"))  # type: ignore[misc]
            assert node.ask("get", "/registry/key", "--print-value-only") == "value"
            node.stop()
            node.start()
            assert node.ask("put", "/registry/key", "value") == "OK"
    finally:
        for node in (first, *others):
            node.kill()
