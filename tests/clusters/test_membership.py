"""Adding and removing etcd and pyetcd members while the cluster serves requests."""

from __future__ import annotations

import json
import threading
from pathlib import Path

import grpc
import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.migrate.workload import Client
from tests.servers import etcdctl

pytestmark = pytest.mark.all


@pytest.mark.parametrize("kinds", ["ppp", "oop", "poo"])
def test_cluster_grows_from_one_member_to_three_and_shrinks_again(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds[0], tmp_path) as cluster:
        cluster.ask("a", "put", "key", "first")
        for name, kind in zip("bc", kinds[1:], strict=True):
            cluster.add(name, kind)
            assert cluster.ask(name, "get", "key", "--print-value-only") == "first"
        cluster.ask("b", "put", "key", "second")
        assert eventually(cluster.in_step)
        for name in "cb":
            removed = cluster.members[name]
            cluster.remove(name)
            assert removed.process is not None and removed.process.wait(60) == 0
            del cluster.members[name]
            cluster.ask("a", "put", "without", name)
        assert cluster.ask("a", "get", "key", "--print-value-only") == "second"


@pytest.mark.parametrize("kinds", ["pp", "po", "op"])
def test_learner_is_promoted_after_it_catches_up(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds[0], tmp_path) as cluster:
        cluster.put_all("a", (("key", str(number)) for number in range(20)))
        cluster.add("b", kinds[1], learner=True)
        assert cluster.status("b")["isLearner"]
        cluster.promote("b")
        assert cluster.ask("b", "get", "key", "--print-value-only") == "19"
        members = json.loads(cluster.ask("b", "member", "list", "-w", "json"))["members"]
        assert not any(member.get("isLearner") for member in members)


def test_learner_promotion_through_a_follower_succeeds_with_auth_enabled(tmp_path: Path) -> None:
    with Cluster("pp", tmp_path) as cluster:
        follower = next(name for name in cluster.members if name != cluster.leader())
        assert eventually(cluster.in_step)
        cluster.add("c", "p", learner=True)
        id = cluster.id_of("c")
        cluster.ask("a", "user", "add", "root:word")
        cluster.ask("a", "user", "grant-role", "root", "root")
        cluster.ask("a", "auth", "enable")
        eventually(lambda: "promoted" in _said(cluster, follower, "--user=root:word", "member", "promote", id))


def _said(cluster: Cluster, name: str, *arguments: str) -> str:
    done = etcdctl(cluster.members[name].endpoint, *arguments)
    assert b"PermissionDenied" not in done.stderr
    return done.stdout.decode()


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_member_exits_on_restart_if_it_was_removed_from_the_cluster_while_stopped(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        gone = cluster.members["c"]
        id = cluster.id_of("c")
        gone.stop()
        eventually(lambda: etcdctl(cluster.members["a"].endpoint, "member", "remove", id).returncode == 0)
        gone.launch()
        # the status is 0 if the member had already published its attributes
        assert gone.process is not None and gone.process.wait(60) in (0, 1)
        log = gone.log.read_text()
        assert "the member has been permanently removed from the cluster" in log
        assert "data-dir used by this member must be removed" in log


def test_writes_to_removed_member_fail_immediately(tmp_path: Path) -> None:
    """The writes must not wait for the request timeout, which would also delay the member's exit.

    A write that is sent slightly later gets a refused connection or a GOAWAY frame.
    """
    with Cluster("ppp", tmp_path) as cluster:
        assert eventually(cluster.in_step)
        gone = next(name for name in cluster.members if name != cluster.leader())
        told: list[str] = []

        def write_until_refused(number: int) -> None:
            client = Client(cluster.members[gone].endpoint)
            try:
                while True:
                    client.put(b"key", b"%d" % number)
            except grpc.RpcError as error:
                told.append(str(error.details()))

        writers = [threading.Thread(target=write_until_refused, args=(number,)) for number in range(10)]
        for each in writers:
            each.start()
        asked = next(name for name in cluster.members if name != gone)
        id = cluster.id_of(gone)
        eventually(lambda: etcdctl(cluster.members[asked].endpoint, "member", "remove", id).returncode == 0)
        for each in writers:
            each.join(60)
        assert len(told) == len(writers)
        assert "etcdserver: server stopped" in told
        too_late = ("Connection refused", "GOAWAY received")
        assert not [text for text in told if not any(each in text for each in ("server stopped", *too_late))]
