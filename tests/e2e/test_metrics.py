"""Under the same traffic, etcd and pyetcd export the same metric families, help texts, labels, buckets and counts.

Every query of etcd's Grafana dashboard and alerts that returns samples for a single etcd member must also return
samples for pyetcd.
"""

from __future__ import annotations

import re
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyetcd.client import Client
from tests.clusters.cluster import eventually
from tests.e2e.metrics_page import Page, scrape
from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl
from tests.upstream_tools import TOOLS_DIRECTORY

# These values depend on the process, the storage engine, the time or the load of the machine.
DIFFERENT_VALUES = re.compile(
    r"go_|process_|os_fd_|promhttp_|.*_(bucket|sum)$|etcd_disk_|etcd_debugging_(disk|snap)|etcd_mvcc_db_|"
    r"etcd_network_client_grpc_sent|etcd_server_go_version|etcd_debugging_mvcc_db_compaction_(last|pause)|"
    r"etcd_debugging_mvcc_index|.*watch_send_loop|etcd_server_(slow_|heartbeat_send)"
)
# The queries of the dashboards and alerts in etcd's contrib/mixin, as selectors with a family and labels.
DASHBOARD = (
    "etcd_server_has_leader",
    'grpc_server_started_total{grpc_type="unary"}',
    'grpc_server_handled_total{grpc_type="unary",grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|'
    'Unavailable|DataLoss|DeadlineExceeded"}',
    'grpc_server_started_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}',
    'grpc_server_handled_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}',
    'grpc_server_started_total{grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}',
    'grpc_server_handled_total{grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}',
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "process_resident_memory_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_proposals_pending",
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_applied_total",
    "etcd_server_leader_changes_seen_total",
    'grpc_server_handling_seconds_bucket{grpc_method!="Defragment",grpc_type="unary"}',
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_server_quota_backend_bytes",
)
# These selectors must have nonzero values after the traffic.
MOVED = (
    'grpc_server_started_total{grpc_type="unary"}',
    'grpc_server_started_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}',
    "etcd_server_has_leader",
    "etcd_mvcc_db_total_size_in_bytes",
    'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}',
    'etcd_disk_backend_commit_duration_seconds_bucket{le="+Inf"}',
    "process_resident_memory_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_server_proposals_committed_total",
    "etcd_server_leader_changes_seen_total",
    'grpc_server_handling_seconds_bucket{grpc_method="Put",le="+Inf"}',
)


def traffic(server: Server) -> None:
    """Send a few requests of every type that has a metric, one request at a time."""

    def ctl(*words: str, stdin: str | None = None) -> None:
        etcdctl(server.endpoint, *words, stdin=stdin)

    for key in ("a1", "a2", "a3"):
        ctl("put", key, "value")
    ctl("get", "a1")
    ctl("lease", "grant", "1000")
    ctl("snapshot", "save", str(server.folder / "snapshot.db"))
    ctl("defrag")
    ctl("endpoint", "hashkv")
    ctl("compact", "3")
    ctl("del", "a1")
    ctl("txn", stdin='mod("a2") > "0"\n\nput x y\nput y z\n\n\n')
    _watch_one(server)
    ctl("user", "add", "root", "--new-user-password", "x")
    ctl("get", "", "--prefix")
    ctl("put", "k", "v", "--lease", "77")
    ctl("compact", "2")
    for path in ("health", "readyz", "livez"):
        urllib.request.urlopen(f"http://{server.endpoint}/{path}").close()
    ctl("alarm", "list")


def _watch_one(server: Server) -> None:
    watch = subprocess.Popen(
        [TOOLS_DIRECTORY / "etcdctl", "--endpoints", server.endpoint, "watch", "a3", "--rev=4"], stdout=subprocess.PIPE
    )
    assert watch.stdout is not None
    assert watch.stdout.readline() == b"PUT\n"
    watch.terminate()
    watch.communicate()


def scrape_when_applied(server: Server) -> Page:
    """Wait for the count of applied entries, which etcd updates after it has responded to a request."""

    def settled() -> Page | None:
        page = scrape(server)
        applied, committed = (page.select(f"etcd_server_proposals_{name}_total") for name in ("applied", "committed"))
        return page if applied == committed else None

    return eventually(settled)


@pytest.fixture(scope="module")
def pages(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Page, Page]]:
    found = []
    for name, command in (("official", UPSTREAM_ETCD), ("ours", command_under_test())):
        server = Server(command, tmp_path_factory.mktemp(name), ("--metrics=extensive",))
        server.start()
        try:
            traffic(server)
            found.append(scrape_when_applied(server))
        finally:
            server.stop()
    yield found[0], found[1]


def test_every_metric_has_the_same_name_type_and_help_text_as_in_etcd(pages: tuple[Page, Page]) -> None:
    official, ours = ([line for line in page.comments if " go_" not in line] for page in pages)
    assert ours == official
    kinds = [[line for line in page.comments if line.startswith("# TYPE go_")] for page in pages]
    assert kinds[0] == kinds[1] and kinds[0]


def test_metric_series_and_labels_match_etcd(pages: tuple[Page, Page]) -> None:
    """Series whose labels contain a version are excluded."""
    official, ours = ({key for key in page.samples if not _of_version(key[0])} for page in pages)
    assert ours - official == set()
    assert official - ours == set()


def _of_version(name: str) -> bool:
    return name in ("go_info", "etcd_server_go_version", "etcd_server_feature_enabled")


def test_metric_values_match_etcd(pages: tuple[Page, Page]) -> None:
    official, ours = (
        {key: value for key, value in page.samples.items() if not DIFFERENT_VALUES.match(key[0])} for page in pages
    )
    assert {key: (value, ours.get(key)) for key, value in official.items() if value != ours.get(key)} == {}
    assert len(official) > 500


def test_etcd_grafana_dashboard_queries_return_data(pages: tuple[Page, Page]) -> None:
    official, ours = pages
    for selector in DASHBOARD:
        assert official.select(selector), selector
        assert len(ours.select(selector)) == len(official.select(selector)), selector
    for selector in MOVED:
        assert any(float(value) > 0 for value in ours.select(selector)), selector


def old_store(server: Server) -> dict[tuple[str, frozenset[tuple[str, str]]], str]:
    found = scrape(server).samples
    return {key: value for key, value in found.items() if re.match("etcd_debugging_store_(reads|writes)", key[0])}


def put(server: Server, times: int) -> None:
    with Client(server.endpoint) as client:
        for _ in range(times):
            client.put("key", "value")


def story_of_members(command: tuple[str, ...], folder: Path) -> Iterator[dict[Any, str]]:
    """Yield the v2 store metrics of a new member, after members are added and removed, and after a restart."""
    server = Server(command, folder)
    with server:
        put(server, 20)
        yield old_store(server)
        put(server, 110)
        yield old_store(server)
        for port in (1, 2):
            added = etcdctl(server.endpoint, "member", "add", "m", "--learner", f"--peer-urls=http://127.0.0.1:{port}")
            assert added.returncode == 0, added.stderr
            etcdctl(server.endpoint, "member", "remove", added.stdout.split()[1].decode())
        put(server, 110)
        yield old_store(server)
        server.restart()
        yield old_store(server)


@pytest.mark.all
def test_metrics_that_are_updated_only_periodically_match_etcd(tmp_path: Path) -> None:
    official, ours = (
        list(story_of_members(command, tmp_path / name))
        for name, command in (("official", UPSTREAM_ETCD), ("ours", command_under_test()))
    )
    assert ours == official
    assert official[0] == {} and len(official[3]) == 3
