"""A cutover or rollback that cannot succeed is rejected before writes are blocked. A dry run shows the same checks."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pyetcd.migrate.runner.control_socket import NotRunning, send_command
from pyetcd.migrate.state.states import State
from pyetcd.migrate.switch.health import find_problems
from pyetcd.migrate.switch.options import CutoverOptions
from pyetcd.migrate.switch.preconditions import (
    Precondition,
    Readings,
    all_blockers_transient,
    switch_conditions,
)

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.cluster_contents import ALARM
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.workload import Client, Writer, until
from tests.servers import Server

NOSPACE = 1
ACTIVATE, DEACTIVATE = 1, 2


@pytest.fixture
def source(source: Server) -> Server:
    Client(source.endpoint).put(b"k", b"v")
    return source


@pytest.fixture
def mirror(mirror: Mirror) -> Mirror:
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    return mirror


def alarm(server: Server, action: int) -> None:
    client = Client(server.endpoint)
    member = client.call("/etcdserverpb.Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse).header.member_id
    request = rpc.AlarmRequest(action=action, memberID=member, alarm=NOSPACE)  # type: ignore[arg-type]
    client.call(ALARM, request, rpc.AlarmResponse)


def refused(name: str, mirror: Mirror) -> str:
    """Check that the command fails with the same blockers as its dry run, and return the error output.

    Another component can stall between the two commands, so the comparison is retried.
    """
    said: dict[str, Any] = {}

    def in_the_same_words() -> bool:
        said.update(run_subcommand(name, mirror.data_dir, check=False))
        assert said["exit_status"] == 1
        return "; ".join(run_subcommand(name, mirror.data_dir, "--dry-run")["obstacles"]) in said["stderr"]

    assert until(in_the_same_words)
    return str(said["stderr"])


@pytest.mark.all
def test_nospace_alarm_blocks_cutover_and_rollback(source: Server, mirror: Mirror) -> None:
    alarm(source, ACTIVATE)
    assert "the source is full" in refused("cutover", mirror)
    alarm(source, DEACTIVATE)
    alarm(mirror, ACTIVATE)
    assert "the mirror is full" in refused("cutover", mirror)
    alarm(mirror, DEACTIVATE)
    run_subcommand("cutover", mirror.data_dir, "--fence=command", "--fence-command=true", "--unfence-command=true")

    writer = Writer("w", mirror.endpoint)
    writer.start()
    assert until(lambda: writer.acknowledged > 10)
    alarm(source, ACTIVATE)
    assert until(lambda: "database space exceeded" in str(mirror.status().get("stands_still")))
    before = writer.refused
    assert "the source is full" in (said := refused("rollback", mirror)) and "undone" not in said
    assert writer.refused == before
    acknowledged = writer.acknowledged
    assert until(lambda: writer.acknowledged > acknowledged)
    alarm(source, DEACTIVATE)
    writer.finish()
    assert until(lambda: mirror.status()["reverse"]["lag_revisions"] == 0)
    assert until(lambda: not run_subcommand("rollback", mirror.data_dir, "--dry-run")["obstacles"])
    run_subcommand("rollback", mirror.data_dir)


@pytest.mark.parametrize(
    ("status", "says"),
    [
        ({}, []),
        ({"errors": ["etcdserver: no leader"]}, ["has no leader"]),
        ({"errors": ["memberID:7  alarm:CORRUPT"]}, ["is corrupt"]),
        ({"errors": ["memberID:7 alarm:NOSPACE"], "dbSize": 9, "dbSizeQuota": 8}, ["is full (NOSPACE"]),
        ({"dbSize": 9, "dbSizeQuota": 8}, ["is full: its database has 9 bytes, and its quota is 8 bytes"]),
        ({"dbSize": 9, "dbSizeQuota": 0}, []),
    ],
)
def test_member_status_check_reports_active_alarms_and_a_missing_leader(
    status: dict[str, Any], says: list[str]
) -> None:
    found = find_problems(rpc.StatusResponse(**status))
    assert len(found) == len(says)
    assert all(text.startswith(start) for text, start in zip(found, says, strict=True))


def test_migration_commands_wait_until_the_target_server_has_started(source: Server, tmp_path: Path) -> None:
    """The status reports replication before the member serves, and a script may continue immediately."""
    server = Mirror([source.endpoint], tmp_path / "mirror")
    with ThreadPoolExecutor() as beside:
        started = beside.submit(server.start)
        try:
            assert until(lambda: says(server) == "following")
            assert send_command(server.data_dir, "verify")["passed"]
            assert (
                send_command(server.data_dir, "cutover", fence="nospace", max_pause=600, max_lag_seconds=600)[
                    "revision"
                ]
                > 1
            )
            started.result()
        finally:
            server.kill()


def says(server: Mirror) -> str:
    """Return the state of a migration, or "" if its process does not respond yet."""
    try:
        return str(server.status()["state"])
    except NotRunning:
        return ""


def test_failed_preconditions_are_checked_again_only_if_every_failure_is_temporary() -> None:
    behind, full = Precondition(False, "3 s behind", transient=True), Precondition(False, "is full")
    assert all_blockers_transient([Precondition(True, "well"), behind])
    assert not all_blockers_transient([behind, full]) and not all_blockers_transient(
        [Precondition(True, "well", transient=True)]
    )


def test_cutover_treats_a_conflict_over_the_migration_lock_as_temporary() -> None:
    """The source deletes the previous process's lock before the deletion reaches the mirror."""
    readings = Readings(
        source_problems=[],
        target_problems=[],
        lag_revisions=0,
        lag_seconds=0.0,
        verification={"passed": True, "finished": time.time()},
        lock_conflict="another migration holds the lock",
        errors=SimpleNamespace(stalls=list),
    )
    assert all_blockers_transient(
        switch_conditions("cutover", State.FOLLOWING, "the mirror", readings, CutoverOptions())
    )
