"""Follow docs/guides/migration/check-applications.md."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.compat.replay.scenarios import kubernetes
from tests.doc_pages import blocks
from tests.docs.shell import PATH, commands, run_on_free_ports
from tests.servers import UPSTREAM_ETCD, Server
from tests.upstream_tools import require_tool

PAGE = kubernetes.GUIDE
REPORT = commands(PAGE, "See how your clients use etcd")
ON_PYETCD, ON_OLD_ETCD = blocks(PAGE, "sh", "Replay the recording")


def shell(script: str, directory: Path) -> tuple[int, str]:
    done = subprocess.run(["bash", "-c", script], cwd=directory, env={"PATH": PATH}, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.all
def test_documented_commands_can_record_and_replay_an_etcdctl_request(
    tmp_path: Path,
) -> None:
    """The request appears in the usage report, and the replay gets the same response."""
    record = commands(PAGE, "Record the traffic").strip()
    script = f"""{record} 2>proxy.log &
        until grep -qs "recording to traffic" proxy.log; do sleep 0.1; done
        etcdctl --endpoints=127.0.0.1:12379 put /shop/greeting hello
        kill $!; wait $!
        {REPORT}{ON_PYETCD}"""
    with Server(UPSTREAM_ETCD, tmp_path / "source") as source:
        output = run_on_free_ports(script, tmp_path, source.endpoint)
    assert "/shop/greeting" in output and "1 same, 0 different" in output


@pytest.mark.all
def test_replay_of_kubernetes_traffic_finds_no_differences_on_pyetcd(
    tmp_path: Path,
) -> None:
    """On etcd 3.5, the replay finds only the known differences."""
    require_tool("etcd-3.5")
    kubernetes.record(tmp_path)

    status, report = shell(REPORT, tmp_path)
    assert status == 0 and "kube-apiserver-etcd-client@127.0.0.1" in report and "/registry/secrets" in report

    status, on_pyetcd = shell(ON_PYETCD, tmp_path)
    assert status == 0 and " 0 different" in on_pyetcd, on_pyetcd

    status, on_old_etcd = shell(ON_OLD_ETCD, tmp_path)
    named = {line.split(" differs in ")[0].strip() for line in on_old_etcd.splitlines() if " differs in " in line}
    assert status == 1 and "stopped" not in on_old_etcd, on_old_etcd
    assert named - {"KV.RangeStream: status"} == {
        "Maintenance.Status: dbSizeQuota",
        "Maintenance.Status: downgradeInfo",
    }
    assert kubernetes.SECRET not in report + on_old_etcd + (tmp_path / "replay.html").read_text()
