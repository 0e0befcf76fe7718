"""Run the procedures of docs/guides/disaster-recovery.md."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

import pytest

from pyetcd.launch.etcd_process import PYETCD, EtcdProcess
from pyetcd.operations.config.initial_cluster import bootstrap_ids, parse_initial_cluster
from pyetcd.server.bootstrap import identity
from pyetcd.storage.wal_reader import read_wal
from tests.doc_pages import blocks, section
from tests.docs.shell import START_WITH_KEY, STOP, commands, run, run_on_free_ports
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

PAGE = "guides/disaster-recovery.md"


def test_restored_snapshot_has_the_keys_and_a_bumped_revision(tmp_path: Path) -> None:
    require_tool("etcdctl")
    started = time.time_ns() // 100_000
    use_clock, _, restore, check, start, read = blocks(PAGE, "sh", "Restore a snapshot")
    script = START_WITH_KEY + commands(PAGE, "Save a snapshot") + use_clock + restore + check + STOP + start + read
    assert "\nconsistent\ngreeting\n" in run_on_free_ports(script, tmp_path)
    with EtcdProcess(PYETCD, flags=[f"--data-dir={tmp_path / 'restored.etcd'}"]) as bumped:
        response = json.loads(run(f"etcdctl --endpoints={bumped.endpoint} get greeting -w json", tmp_path))
    assert response["count"] == 1
    assert started < response["header"]["revision"] < 2**53


def test_restore_with_a_new_initial_cluster_token_changes_the_member_id_and_the_cluster_id(tmp_path: Path) -> None:
    require_tool("etcdctl")
    run_on_free_ports(START_WITH_KEY + commands(PAGE, "Save a snapshot"), tmp_path)
    _, calculate_bump, restore, *_ = blocks(PAGE, "sh", "Restore a snapshot")
    (members,) = re.findall(r" (a=http\S+)", section(PAGE, "Restore a snapshot"))
    restore = restore.replace("default=http://localhost:2380", members).replace("--name default", "--name a")
    restore = calculate_bump + restore.replace("localhost", "10.0.0.1")
    started = int(time.time()) * 10_000
    saved = run(f"{restore}pyetcd snapshot save --data-dir restored.etcd restored.db", tmp_path)
    assert started <= int(re.findall(r"\(revision (\d+)\)", saved)[0]) < 2**53
    ids, cluster = bootstrap_ids(parse_initial_cluster(members), "etcd-cluster")
    new_id, new_cluster = identity(read_wal(str(tmp_path / "restored.etcd/member/wal")))
    assert new_id not in ids.values() and new_cluster != cluster
