"""Replication from a three-member source with mixed versions, whose members are killed one at a time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.launch.etcd_cluster import start_members
from tests.migrate.migration_process import Mirror
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import Client, Watcher, Writer, until
from tests.servers import Server
from tests.upstream_tools import require_tool


@pytest.fixture(params=["etcd-3.5"])
def members(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[Server]]:
    made = three_member_cluster(require_tool(request.param), tmp_path)
    start_members(made)
    yield made
    for member in made:
        member.kill()


@pytest.mark.all  # requires an earlier etcd version
def test_migration_loses_no_data_while_members_of_the_source_cluster_restart(
    members: list[Server], tmp_path: Path
) -> None:
    endpoints = [member.endpoint for member in members]
    mirror = Mirror(endpoints, tmp_path / "mirror")
    writers = [Writer(f"w{n}", *endpoints[n:], *endpoints[:n], seed=n, pause=0.01) for n in range(3)]
    for writer in writers:
        writer.start()
    mirror.start()
    try:
        watcher = Watcher(mirror.endpoint, 2)
        watcher.start()
        for member in members:
            followed = mirror.status()["revision"]
            member.kill()
            assert until(lambda: mirror.has(followed + 50))  # noqa: B023
            member.start()
        for writer in writers:
            writer.finish()
        there = Client(endpoints[0])
        last = there.revision()
        assert until(lambda: mirror.has(last))
        answer = Client(mirror.endpoint).get_all(last)
        assert answer.kvs == there.get_all(last).kvs
        assert [writer.lost(answer) for writer in writers] == [[], [], []]
        revisions = [event[0] for event in watcher.finish(last)]
        assert not watcher.problem
        assert sorted(set(revisions)) == list(range(2, last + 1))
        assert revisions == sorted(revisions)
    finally:
        mirror.kill()
