"""Rolling replacement and rollback of running clusters while clients write and watch."""

from __future__ import annotations

import json
import random
import urllib.request
from pathlib import Path

import pytest

from tests.clusters.cluster import RELEASES, Cluster, eventually
from tests.clusters.conftest import programs
from tests.migrate.methods.replace.harness import Load, ReplaceCommand
from tests.servers import etcdctl, free_ports
from tests.variants import further

__all__ = ["programs"]


def program(kind: str) -> str:
    """Return the --program option for this kind of upstream etcd."""
    return f"--program={RELEASES[kind][0]}"


def cluster_version(endpoint: str) -> str:
    """Return the cluster version from GET /version."""
    with urllib.request.urlopen(f"http://{endpoint}/version", timeout=30) as answer:
        found: str = json.load(answer)["etcdcluster"]
    return found


@pytest.mark.all
@pytest.mark.parametrize("kinds", ["ooo", further("6"), further("5")])
def test_replacement_and_rollback_resume_after_random_kills(kinds: str, tmp_path: Path) -> None:
    """The pyetcd members report the version of the old members, so that the old members can rejoin.

    Clients know only the old addresses. The new members inherit these addresses and release them on rollback.
    """
    chance = random.Random(len(kinds))
    with Cluster(kinds, tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        with Load(replacing.old) as load:
            text = replacing.run_killed("start", [chance.randint(1, 4) for _ in kinds * 2], *replacing.flags)
            assert "finished: all members have been replaced" in text
            assert f"log in {replacing.data_dir}/p0.log" in text and "No process supervisor" in text
            assert set(replacing.status()["members"]) == {f"p{number}" for number in range(len(kinds))}
            load.settle([*replacing.new, *replacing.old])
        with Load(replacing.old) as load:
            replacing.run_killed("rollback", [chance.randint(1, 4) for _ in kinds * 2], program(kinds[0]))
            assert set(replacing.status()["members"]) == set(cluster.members)
            load.settle(replacing.old)


def test_replacement_adds_no_member_if_the_value_of_the_program_option_is_invalid(tmp_path: Path) -> None:
    with Cluster("ooo", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        said = replacing.run("start", *replacing.flags, f"--program={tmp_path / 'mistyped'}", status=1)
        assert "cannot find the executable" in said
        assert "invalid --program" in replacing.run("start", *replacing.flags, '--program=pyetcd "a', status=1)
        assert len(cluster.ask("a", "member", "list").splitlines()) == 3


@pytest.mark.all
def test_rollback_of_partial_replacement_restores_original_members(tmp_path: Path) -> None:
    with Cluster("ooo", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        process = replacing.launch("start", *replacing.flags)
        assert process.stdout is not None
        while "a removed member exits" not in process.stdout.readline():
            pass
        while "to a voting member" not in process.stdout.readline():
            pass
        assert "finished: " in replacing.run("rollback", program("o"))  # stops the running command
        assert process.poll() == 0
        assert set(replacing.status()["members"]) == set("abc")


def test_client_urls_of_the_old_member_still_work_after_replacement_and_after_rollback(
    tmp_path: Path,
) -> None:
    """This includes an address that is not in the member list. A second rollback has nothing to do."""
    local = f"127.0.0.1:{next(free_ports)}"
    cluster = Cluster("o", tmp_path)
    (old,) = cluster.members.values()
    old.flags += (f"--listen-client-urls=http://{old.endpoint},http://{local}",)
    with cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        replacing.run("start", *replacing.flags)
        eventually(lambda: etcdctl(local, "put", "key", "there").returncode == 0)
        replacing.run("rollback", program("o"))
        assert etcdctl(local, "get", "key", "--print-value-only").stdout == b"there\n"
        assert "finished: the rollback is complete, and all members run etcd instead of pyetcd again" in replacing.run(
            "rollback"
        )
        assert "after a rollback has started" in replacing.run("complete", status=1)


@pytest.mark.all
def test_replacement_requires_the_credentials_of_the_root_user_when_auth_is_enabled(tmp_path: Path) -> None:
    """A learner cannot issue auth tokens, so requests to a learner are sent without credentials."""
    with Cluster("o", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        for words in ("user add root:word", "user grant-role root root", "put key value", "auth enable"):
            cluster.ask("a", *words.split())
        assert "pass --user with" in replacing.run("plan", *replacing.flags, status=1)
        assert "finished: " in replacing.run("start", *replacing.flags, "--user=root:word")
        found = etcdctl(replacing.new[0], "--user=root:word", "get", "key", "--print-value-only")
        assert found.stdout == b"value\n"


@pytest.mark.all  # requires an earlier etcd version
def test_completing_a_replacement_raises_the_cluster_version_from_3_6_to_3_7(tmp_path: Path) -> None:
    """The command fails while upstream etcd members remain, and resumes after a kill once every member responds."""
    chance = random.Random(6)
    with Cluster("666", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        process = replacing.launch("start", *replacing.flags)
        assert process.stdout is not None
        while "a removed member exits" not in process.stdout.readline():
            pass
        replacing.run("stop")
        assert process.poll() == 0
        assert "have not been replaced with pyetcd yet: " in replacing.run("complete", status=1)
        replacing.run("start")
        assert cluster_version(replacing.new[0]) == "3.6.0"
        with Load(replacing.new) as load:
            text = replacing.run_killed("complete", [chance.randint(1, 2) for _ in "666"])
            assert "complete: " in text
            load.settle(replacing.new)
        assert replacing.status()["state"] == "complete"
        eventually(lambda: {cluster_version(each) for each in replacing.new} == {"3.7.0"})


@pytest.mark.all
def test_replacement_with_upstream_etcd_upgrades_by_one_minor_version_only(tmp_path):
    with Cluster("5", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        eventually(lambda: cluster_version(replacing.old[0]) == "3.5.0")  # an undecided version is only a warning
        assert "pass a --program with" in replacing.run("start", *replacing.flags, program("o"), status=1)
        with Load([*replacing.old, *replacing.new]) as load:
            assert "replace complete" not in replacing.run("start", *replacing.flags, program("6"))
            load.settle(replacing.new)
        assert replacing.status()["towards"] == "official" and "need no restart" in replacing.run("complete")
        assert "already run upstream etcd" in replacing.run("start", "--program=pyetcd", status=1)
        eventually(lambda: cluster_version(replacing.new[0]) == "3.6.0")
        assert "pass a --program with" in replacing.run("rollback", program("5"), status=1)


@pytest.mark.all
@pytest.mark.parametrize("quota", [8 << 30, -1])
def test_quota_of_etcd_3_5_and_saved_flags_survive_a_completion_with_another_flag(tmp_path, quota):
    flag = f"--quota-backend-bytes={quota}"
    with Cluster("5", tmp_path, [flag]) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        output = replacing.run("start", *replacing.flags, "--max-txn-ops=500")
        assert "later upgrades the members" in output and "emulation of 3.5.33" in output
        assert "p0 cannot start" in replacing.run("complete", "--mistyped", status=1)
        assert "already has a WAL" in replacing.run("complete", f"--wal-dir={tmp_path}/wal", status=1)
        assert replacing.status()["state"] == "over"
        assert "Warning: client changes" in replacing.run("complete", "--log-level=warn")
        words = (replacing.data_dir / "p0.command").read_text().split()
        assert {flag, "--max-txn-ops=500", "--log-level=warn"} <= set(words)


@pytest.mark.all
def test_full_cluster_rolls_back_after_an_attempt_whose_member_kept_exiting(tmp_path):
    flags = ["--quota-backend-bytes=200000"]
    with Cluster("o", tmp_path, flags) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        replacing.run("start", *replacing.flags)
        eventually(lambda: b"space exceeded" in etcdctl(replacing.new[0], "put", "k", "v" * 50000).stderr)
        taken = f"--listen-peer-urls=http://{replacing.new[0]}"
        assert "keeps exiting" in replacing.run("rollback", program("o"), taken, status=1)
        assert set(replacing.status()["members"]) == {"p0"}
        eventually(lambda: etcdctl(replacing.old[0], "get", "k").returncode == 0)
        replacing.run("rollback", "--reset-flags")
        assert set(replacing.status()["members"]) == {"a"}


def test_unfinished_replacement_exits_with_an_error_after_sigterm(tmp_path):
    with Cluster("o", tmp_path) as cluster, ReplaceCommand(cluster, tmp_path) as replacing:
        with replacing.launch("start", *replacing.flags, "--run=true") as process:
            next(line for line in process.stdout if "as a learner" in line)
            process.terminate()
            assert "again to resume" in process.stdout.read()
        assert process.returncode == 1
