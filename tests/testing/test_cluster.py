"""An in-process cluster survives the same failures as a real cluster."""

from __future__ import annotations

import pytest

from pyetcd import errors
from pyetcd.client import Client, ClientClosed, Tls
from pyetcd.testing import EtcdCluster, NotReady, embedded_member
from tests.testing.raw_grpc import HAS_LEADER, Raw, error_message
from tests.upstream_tools import require_in_process_cluster

require_in_process_cluster()
HOUR = 3600


def test_cluster_survives_leader_stop_and_full_restart() -> None:
    with EtcdCluster(3) as cluster:
        client, leader = cluster.client(), cluster.leader
        client.put("a", "1")
        leader.stop()
        assert cluster.leader is not leader
        assert client.put("a", "2") == 3
        leader.start()
        with Client(leader.endpoint) as itself:
            assert itself.get("a").text == "2"
        cluster.stop()
        cluster.start()
        assert client.get("a").text == "2"


def test_closing_the_cluster_closes_the_clients_of_all_its_members() -> None:
    """A client that stayed open could register a service in the next server that uses the port."""
    with EtcdCluster(3) as cluster:
        clients = [member.client() for member in (cluster, *cluster.members)]
    for client in clients:
        with pytest.raises(ClientClosed):
            client.get("a")


def test_advancing_the_test_clock_affects_all_members() -> None:
    with EtcdCluster(3) as cluster:
        client = cluster.client()
        client.put("a", "1", lease=client.lease(HOUR))
        cluster.advance(HOUR - 60)
        assert client.get("a")
        cluster.advance(61)
        assert client.get("a") is None


def test_leader_change_fault_transfers_leadership() -> None:
    with EtcdCluster(3) as cluster:
        before = cluster.leader
        before.faults.change_leader()
        assert cluster.leader is not before
        with pytest.raises(errors.NotLeader):
            before.faults.change_leader()


def test_cluster_elects_a_new_leader_after_a_leader_loss_is_injected() -> None:
    """The no_leader() fault isolates the member, which then rejects requests that require a leader."""
    with EtcdCluster(3) as cluster, Raw(cluster.leader.endpoint) as lonely:
        cut_off = cluster.leader
        with cut_off.faults.no_leader():
            assert error_message(lonely.put("a", "1", metadata=HAS_LEADER)) == "etcdserver: no leader"
            assert cluster.leader is not cut_off
            cluster.client().put("a", "2")
        assert cut_off.client().get("a").text == "2"
        with cut_off.faults.no_leader():
            cut_off.restart()
        assert cut_off.client().get("a").text == "2"


def test_cluster_supports_tls_and_root_password() -> None:
    with EtcdCluster(3, tls=True, password="secret") as cluster:
        cluster.client().put("a", "1")
        for member in cluster.members:
            assert member.client().get("a").text == "1"
            member.restart()
        stranger = Client(cluster.url, tls=Tls(cluster.members[0].tls_files.ca))
        with stranger, pytest.raises(errors.UserEmpty):
            stranger.get("a")


def test_starting_a_member_without_a_quorum_times_out_and_leaves_the_member_stopped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with EtcdCluster(3) as cluster:
        cluster.stop()
        monkeypatch.setattr(embedded_member, "READY_SECONDS", 0.1)
        with pytest.raises(NotReady, match=r"was not ready within 0\.1 s"):
            cluster.members[0].start()
        assert not cluster.members[0].is_running
