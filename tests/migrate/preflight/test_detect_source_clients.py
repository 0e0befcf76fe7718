"""The clients of the source are found from its metrics and leases, and a dry run of the cutover warns about them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from subprocess import DEVNULL, Popen

import pytest
from pyetcd.migrate.preflight.detect_source_clients import (
    Lease,
    RenewalDetector,
    SourceUsage,
    count_requests,
    observe_usage,
)
from pyetcd.migrate.preflight.source_metrics import Counters, parse_counters

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import CLIENT_VERSION, ClusterClient
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import Client, Watcher, until
from tests.servers import Server
from tests.upstream_tools import require_tool

PAGE = b"""# TYPE etcd_server_id gauge
etcd_server_id{server_id="8e9e"} 1
etcd_server_client_requests_total{client_api_version="3.5",type="stream"} 2
etcd_server_client_requests_total{client_api_version="3.5",type="unary"} 1e+06
grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV"} 0
grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch"} 5
grpc_server_handled_total{grpc_code="OK",grpc_method="Watch"} 1
grpc_server_handled_total{grpc_code="Canceled",grpc_method="Watch"} 2
"""
LOCK = Lease("1f", 15, ["leader/1f"])


def test_source_request_metrics_are_summed_by_rpc_method_and_client_version() -> None:
    assert parse_counters(PAGE) == Counters(
        "8e9e", Counter(Watch=5), Counter(Watch=3), Counter({"3.5": 1_000_002}), Counter({"3.5": 2})
    )
    assert parse_counters(b"<html>") is None and parse_counters(None) is None


def reading(own: int, others: int, **open_streams: int) -> dict[str, Counters]:
    return {"a": Counters("a", Counter(open_streams), Counter(), Counter({CLIENT_VERSION: own, "3.5": others}))}


def test_client_detection_ignores_short_lived_streams_and_requests_from_the_migration_itself() -> None:
    found = count_requests([reading(1, 7, Watch=1), reading(90, 7, Watch=1, LeaseKeepAlive=1)], own_watches=1)
    assert (found["direct_requests"], found["direct_streams"], found["client_versions"]) == ({}, {}, {"3.5": 7})


def test_detection_of_source_cluster_clients_counts_new_requests_and_long_lived_streams() -> None:
    found = count_requests([reading(1, 7, Watch=3), reading(2, 9, Watch=3)], own_watches=1)
    assert (found["direct_requests"], found["direct_streams"]) == ({"3.5": 2}, {"Watch": 2})


def test_client_detection_ignores_request_metrics_if_the_source_is_behind_a_proxy() -> None:
    found = count_requests([reading(0, 7), reading(0, 9)], own_watches=0)
    assert (found["observed_members"], found["direct_requests"]) == (0, {})


@pytest.mark.parametrize(
    ("granted", "remaining", "renewed", "undecided"),
    [
        (15, [12, 11, 14], True, False),
        (2, [1, 1, 1], True, False),
        (15, [9, 8, 7], False, False),
        (60, [50, 49, 48], False, True),
        (4, [1, 0, 0], False, False),
        (15, [9, 8, 9_223_372_036], False, True),
    ],
)
def test_lease_counts_as_renewed_only_if_its_expiry_time_changes(
    granted: int, remaining: list[int], renewed: bool, undecided: bool
) -> None:
    detector = RenewalDetector()
    for step, ttl in enumerate(remaining):
        detector.add([rpc.LeaseTimeToLiveResponse(ID=1, grantedTTL=granted, TTL=ttl)], step * 1.01, step * 1.01 + 0.01)
    assert (1 in detector.renewed, 1 in detector.undecided) == (renewed, undecided)


def test_lease_that_a_new_leader_extends_does_not_count_as_renewed():
    detector = RenewalDetector()
    for now, (term, ttl) in enumerate([(2, 5), (3, 15), (3, 14)]):
        detector.add([rpc.LeaseTimeToLiveResponse(header={"raft_term": term}, ID=1, grantedTTL=15, TTL=ttl)], now, now)
    assert not detector.renewed


@pytest.mark.parametrize(
    ("fence", "auth_enabled", "effect"),
    [("auth", False, "user name is empty"), ("auth", True, "revokes the write"), ("none", False, "does not block")],
)
def test_cutover_warnings_list_the_leased_keys_and_explain_the_effect_of_blocking_writes(
    fence: str, auth_enabled: bool, effect: str
) -> None:
    usage = SourceUsage(observed_members=1, direct_streams={"LeaseKeepAlive": 1}, renewed_leases=[LOCK])
    text = " ".join(usage.cutover_warnings(fence, auth_enabled=auth_enabled, forwards=False))
    assert "1 open lease renewal stream" in text and "leader/1f" in text and effect in text


def test_cutover_does_not_warn_about_renewed_leases_if_requests_are_forwarded_to_the_source_cluster() -> None:
    usage = SourceUsage(observed_members=1, renewed_leases=[LOCK])
    assert usage.cutover_warnings("none", auth_enabled=False, forwards=True) == []
    assert usage.cutover_warnings("auth", auth_enabled=False, forwards=False)


def test_cutover_warns_if_the_client_traffic_of_some_source_members_could_not_be_observed() -> None:
    (warning,) = SourceUsage(members=3, observed_members=2).cutover_warnings("auth", auth_enabled=False, forwards=False)
    assert "only 2 of 3 members" in warning


@contextmanager
def lock_holder(endpoint: str, name: str) -> Iterator[None]:
    command = [str(require_tool("etcdctl")), f"--endpoints={endpoint}", "--dial-timeout=60s", "lock", "--ttl=15", name]
    with Popen(command, stdout=DEVNULL, stderr=DEVNULL) as holder:
        try:
            assert until(lambda: any(kv.key.startswith(name.encode()) for kv in Client(endpoint).get_all().kvs))
            yield
        finally:
            holder.kill()


@pytest.mark.all
@pytest.mark.parametrize("source", ["etcd", pytest.param("etcd-3.5", marks=pytest.mark.release)], indirect=True)
def test_cutover_dry_run_warns_if_lock_holders_are_still_connected_to_the_source_cluster(
    source: Server, tmp_path: Path
) -> None:
    mirror = Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes")
    mirror.start()
    try:
        with lock_holder(source.endpoint, "direct"):
            warnings = " ".join(run_subcommand("cutover", mirror.data_dir, "--dry-run")["warnings"])
            assert "connect directly" in warnings and "direct/" in warnings and "user name is empty" in warnings
        with lock_holder(mirror.endpoint, "moved"):
            assert until(lambda: not run_subcommand("cutover", mirror.data_dir, "--dry-run")["warnings"])
    finally:
        mirror.kill()


@pytest.mark.all
def test_client_detection_finds_a_watch_on_a_member_that_is_not_in_the_endpoint_list(tmp_path: Path) -> None:
    members = three_member_cluster(require_tool("etcd"), tmp_path)
    try:
        for member in members:
            member.log_start = member.launch()
        assert until(lambda: all(member.is_ready() for member in members))
        Watcher(members[2].endpoint, 1).start()
        with closing(ClusterClient([members[0].endpoint])) as client:
            assert until(lambda: observe_usage(client).direct_streams == {"Watch": 1})
    finally:
        for member in members:
            member.kill()
