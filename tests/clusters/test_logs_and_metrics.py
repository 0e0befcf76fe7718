"""Log lines and metrics that need several members (docs/protocol/logs-and-metrics.md#metrics-of-a-cluster)."""

from __future__ import annotations

import json
import os
import signal
import time
from pathlib import Path

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.clusters.raw_requests import OK, WITH_LEADER, call, get, stream
from tests.logs import complete_log

pytestmark = pytest.mark.all

LATE_HEARTBEAT = (
    "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
)


def metric(cluster: Cluster, name: str, sample: str) -> float:
    """Return the value of a sample at one member, or -1 if the sample is absent."""
    lines = get(cluster.members[name].endpoint, "/metrics")[1].splitlines()
    return float(dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#")).get(sample, -1))


def has_logged(cluster: Cluster, name: str, level: str, text: str) -> bool:
    lines = map(json.loads, complete_log(cluster.members[name]).splitlines())
    return any((line["level"], line["msg"]) == (level, text) for line in lines)


@pytest.mark.parametrize("kinds", ["oo", "pp"])
def test_learner_that_joins_and_leaves_is_reported_in_logs_and_metrics(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds[0], tmp_path, ["--strict-reconfig-check=false"]) as cluster:
        cluster.add("b", kinds[1], learner=True)
        a, b = cluster.id_of("a"), cluster.id_of("b")
        link = f'{{Local="{a}",Remote="{b}"}}'
        eventually(lambda: metric(cluster, "b", "etcd_server_is_learner") == 1)
        assert metric(cluster, "a", f'etcd_network_known_peers{{Local="{a}",Remote="{a}"}}') == 1
        assert metric(cluster, "a", f"etcd_network_known_peers{link}") == 1
        eventually(lambda: metric(cluster, "a", f"etcd_network_active_peers{link}") == 1)
        eventually(lambda: metric(cluster, "a", f'etcd_network_peer_sent_bytes_total{{To="{b}"}}') > 0)
        eventually(lambda: metric(cluster, "a", f'etcd_network_peer_received_bytes_total{{From="{b}"}}') > 0)
        eventually(lambda: has_logged(cluster, "a", "info", "peer became active"))
        eventually(lambda: has_logged(cluster, "a", "info", "established TCP streaming connection with remote peer"))

        cluster.promote("b")
        eventually(lambda: metric(cluster, "a", "etcd_server_learner_promote_successes") == 1)
        assert metric(cluster, "b", "etcd_server_learner_promote_successes") == 0
        eventually(lambda: all(has_logged(cluster, name, "info", "promote member") for name in "ab"))
        index = cluster.status("a")["raftAppliedIndex"]
        for gauge in ("committed", "applied"):
            eventually(lambda gauge=gauge: metric(cluster, "a", f"etcd_server_proposals_{gauge}_total") >= index)
        assert metric(cluster, "a", 'etcd_cluster_version{cluster_version="3.7"}') == 1

        cluster.members["b"].kill()
        eventually(lambda: metric(cluster, "a", f"etcd_network_disconnected_peers_total{link}") >= 1)
        eventually(lambda: has_logged(cluster, "a", "warn", "peer became inactive (message send to peer failed)"))
        eventually(lambda: has_logged(cluster, "a", "warn", "lost TCP streaming connection with remote peer"))
        cluster.start("b")
        cluster.remove("b")
        eventually(lambda: metric(cluster, "a", f"etcd_network_known_peers{link}") == 0)


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_leader_reports_lease_renewals_and_late_heartbeats_in_its_metrics(kinds: str, tmp_path: Path) -> None:
    """The test also checks that a watch on a follower survives a leadership transfer.

    The long election timeout keeps the leader in place while it is paused.
    """
    with Cluster(kinds, tmp_path) as cluster:
        leader = cluster.leader()
        follower = next(name for name in cluster.members if name != leader)
        endpoint = cluster.members[follower].endpoint
        assert call(endpoint, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=1, TTL=600))[0] == OK
        assert stream(endpoint, "Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=1))[0] == OK
        assert [metric(cluster, name, "etcd_debugging_lease_renewed_total") for name in (leader, follower)] == [1, 0]

        def pause_and_check() -> bool:
            """A new leader reports a late heartbeat only after it has sent an earlier one, so repeat the pause."""
            os.kill(cluster.members[leader].pid, signal.SIGSTOP)
            time.sleep(0.3)  # more than two heartbeat intervals
            os.kill(cluster.members[leader].pid, signal.SIGCONT)
            time.sleep(0.3)
            return has_logged(cluster, leader, "warn", LATE_HEARTBEAT)

        eventually(pause_and_check)
        eventually(lambda: metric(cluster, leader, "etcd_server_heartbeat_send_failures_total") > 0)

        with grpc.insecure_channel(endpoint) as channel:
            watch = channel.stream_stream(
                "/etcdserverpb.Watch/Watch", rpc.WatchRequest.SerializeToString, rpc.WatchResponse.FromString
            )
            responses = watch(iter([rpc.WatchRequest(create_request={"key": b"k"})]), timeout=120, metadata=WITH_LEADER)
            assert next(responses).created
            cluster.move_leader(follower)
            cluster.ask(leader, "put", "k", "after")
            assert [event.kv.value for event in next(responses).events] == [b"after"]


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_member_warns_when_it_cannot_reach_its_peers(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path, election_ms=ETCD_ELECTION_MS) as cluster:
        leader = cluster.leader()
        down, last = (name for name in cluster.members if name != leader)
        cluster.members[down].kill()
        eventually(lambda: any(has_logged(cluster, name, "warn", "failed to get version") for name in (leader, last)))
        eventually(lambda: has_logged(cluster, leader, "warn", "prober detected unhealthy status"))
        cluster.members[leader].kill()
        assert call(cluster.members[last].endpoint, "KV/Put", rpc.PutRequest(key=b"k"))[0] != OK
        eventually(lambda: metric(cluster, last, "etcd_server_proposals_failed_total") >= 1)
        cluster.members[last].kill()
        cluster.members[last].launch()
        eventually(lambda: has_logged(cluster, last, "warn", "failed to publish local member to cluster through raft"))
        cluster.members[last].kill()
        assert "ready to serve" not in cluster.members[last].log_text(cluster.members[last].log_start)
