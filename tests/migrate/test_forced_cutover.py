"""``cutover --force`` promotes the mirror of a lost source, and never the mirror of a working source."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pyetcd.migrate.cutover.forced_cutover import loss_report, state_condition
from pyetcd.migrate.cutover.health import HealthMonitor
from pyetcd.migrate.state_file import StateFile
from pyetcd.migrate.states import State

from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.source_clusters import advertising_server, three_member_cluster
from tests.migrate.workload import Client, until
from tests.servers import Server, command_under_test
from tests.upstream_tools import require_tool


@pytest.fixture
def source(tmp_path: Path) -> Iterator[Server]:
    with advertising_server(tmp_path / "source") as server:
        yield server


def test_forced_cutover_reports_the_minimum_number_of_lost_revisions(
    tmp_path: Path,
) -> None:
    journal = StateFile(tmp_path)
    journal.save(state="following", cluster={"revision": 12}, synced_at=1000.0)
    report = loss_report(journal, revision=9, source_revision=11)
    assert (report["revision"], report["source_revision"], report["synced_at"]) == (9, 12, 1000.0)
    assert "lacks at least 3 revisions" in report["warnings"][1]


@pytest.mark.parametrize("state", State)
def test_forced_cutover_requires_a_finished_initial_copy_and_no_earlier_cutover(
    state: State,
) -> None:
    assert state_condition(state, has_copy=True).met is (state not in (State.REVERSING, State.DONE))
    assert not state_condition(state, has_copy=False).met


def test_last_sync_time_advances_only_when_the_replica_catches_up_to_a_source_cluster_revision() -> None:
    member: Any = SimpleNamespace(revision=5)
    health = HealthMonitor(member, member, member)
    for now, (source_revision, member.revision, synced_at) in enumerate(
        [(5, 5, 1), (9, 6, 1), (20, 8, 1), (30, 9, 2)], 1
    ):
        health._track_sync(now, source_revision)
        assert health.synced_at == synced_at


def force(mirror: Mirror, *flags: str, check: bool = True) -> dict[str, Any]:
    return run_subcommand("cutover", mirror.data_dir, "--force", *flags, check=check)


@pytest.mark.all
def test_forced_cutover_is_allowed_only_if_the_source_cluster_is_unreachable(source: Server, mirror: Mirror) -> None:
    old = Client(source.endpoint)
    lease = old.grant(600)
    revision = old.put(b"lock", b"held", lease)
    assert until(lambda: mirror.has(revision) and "synced_at" in mirror.status())
    assert "still available" in force(mirror, check=False)["stderr"]
    assert force(mirror, "--check", check=False)["exit_status"] == 1
    source.kill()
    assert "cutover --force" in run_subcommand("cutover", mirror.data_dir, check=False)["stderr"]
    assert force(mirror, "--dry-run")["revision"] == revision and mirror.status()["state"] == "following"

    assert "last known to be in sync" in " ".join(force(mirror)["warnings"])
    new = Client(mirror.endpoint)
    assert new.put(b"k", b"v") == revision + 1 and new.renew(lease).TTL == 600
    assert mirror.status()["leases"] == 1
    new.revoke(lease)
    assert mirror.status()["leases"] == 0
    assert until(lambda: "stands_still" not in mirror.status())
    assert run_subcommand("stop", mirror.data_dir, "--complete")["state"] == "done"


@pytest.mark.all
def test_forced_cutover_succeeds_if_the_migration_restarted_while_the_source_cluster_was_down(
    source: Server, mirror: Mirror
) -> None:
    source.kill()
    mirror.kill()
    mirror.start()
    force(mirror)
    assert Client(mirror.endpoint).put(b"k", b"v") == 2


@pytest.mark.all
def test_forced_cutover_produces_a_usable_data_directory_even_if_the_migration_process_was_killed(
    source: Server, mirror: Mirror
) -> None:
    revision = Client(source.endpoint).put(b"k", b"v")
    assert until(lambda: mirror.has(revision))
    mirror.kill()
    assert "still listening" in force(mirror, check=False)["stderr"]
    source.kill()
    assert force(mirror, "--dry-run")["revision"] == revision and StateFile(mirror.data_dir).state is State.FOLLOWING
    assert force(mirror)["revision"] == revision
    with Server(command_under_test(), mirror.folder) as server:
        assert Client(server.endpoint).put(b"k", b"new") == revision + 1


@pytest.mark.all
def test_forced_cutover_succeeds_when_the_source_cluster_has_no_quorum(tmp_path: Path) -> None:
    members = three_member_cluster(require_tool("etcd"), tmp_path)
    mirror = Mirror([each.endpoint for each in members], tmp_path / "mirror")
    try:
        for member in members:
            member.launch()
        mirror.start()
        members[0].kill()
        members[1].kill()
        assert until(lambda: "has no quorum" in str(force(mirror, "--dry-run")["conditions"]))
        force(mirror)
        assert Client(mirror.endpoint).put(b"k", b"v") == 2
    finally:
        for server in (mirror, *members):
            server.kill()
