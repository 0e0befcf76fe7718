"""Advice about unreachable members must be safe: following it must not crash the cluster."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from pyetcd.migrate.methods.replace.membership_model import ClusterView
from pyetcd.migrate.methods.replace.replacement_checks import check_versions

from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.storage.bbolt.writer import BboltImage
from tests.clusters.cluster import Cluster, eventually
from tests.clusters.conftest import programs
from tests.migrate.methods.replace.fake_cluster import make_address, member
from tests.migrate.methods.replace.harness import ReplaceCommand
from tests.servers import free_ports

__all__ = ["programs"]

GONE = "abcdef0123456789"


def bring_back(database: Path) -> None:
    """Add a stale member record to a database, as etcd versions before 3.5.26 can leave behind."""
    with BboltReader(str(database)) as reader:
        rows = {bucket: list(reader.rows(bucket)) for bucket in reader.buckets}
    urls = [f"http://127.0.0.1:{next(free_ports)}" for _ in range(2)]
    member = {"id": int(GONE, 16), "name": "gone", "peerURLs": urls[:1], "clientURLs": urls[1:]}
    rows["members"] = sorted([*rows["members"], (GONE.encode(), json.dumps(member).encode())])
    image = BboltImage(rows, rows.__getitem__)
    list(image.measure())
    database.write_bytes(b"".join(image.pages()))


def finding(replacing: ReplaceCommand, what: str) -> str:
    plan = json.loads(replacing.run("plan", "--json", *replacing.flags, status=1))
    text: str = next(each["text"] for each in plan["findings"] if each["what"] == what)
    return text


@pytest.mark.all  # requires an earlier etcd version
def test_plan_command_advises_against_removing_a_stale_member_from_etcd_3_6(tmp_path: Path) -> None:
    """A stale member is a member that etcd still lists after its removal.

    Removing that member crashes etcd 3.6 permanently. The last lines check that this is still the case.
    """
    with Cluster("6", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        member = cluster.members["a"]
        member.stop()
        bring_back(member.data_dir / "member/snap/db")
        member.start()
        assert "do not respond: gone. 'pyetcd migrate replace plan' shows" in replacing.run(
            "plan", *replacing.flags, status=1
        )
        client, peer = (f"http://127.0.0.1:{port}" for port in (next(free_ports), next(free_ports)))
        replacing.flags.append(f"--new=p9={client},{peer}")
        assert "Do not remove it" in finding(replacing, "member gone")
        cluster.is_done("a", "member", "remove", GONE)
        assert eventually(lambda: "failed to delete member from store" in member.log_text())


@pytest.mark.all  # requires an earlier etcd version
def test_plan_suggests_removing_member_that_is_down(tmp_path: Path) -> None:
    with Cluster("666", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        id = cluster.id_of("c")
        cluster.members["c"].kill()
        assert f"or remove the member (ID {id})" in finding(replacing, "member c")
        cluster.ask("a", "member", "remove", id)
        cluster.ask("a", "put", "a", "b")


@pytest.mark.parametrize(("version", "levels"), [("3.5.25", ["warning", "ok"]), ("3.5.26", ["ok"]), ("3.6.0", ["ok"])])
def test_plan_command_warns_about_etcd_releases_that_can_keep_stale_member_records(
    version: str, levels: list[str]
) -> None:
    """etcd 3.5.26 is the first release that causes no warning."""
    view = ClusterView(7, (member(1, make_address("a"), version=version),), 1)
    assert [each.level for each in check_versions(view)] == levels
