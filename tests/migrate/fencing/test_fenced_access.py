"""The administrator is told how to access the write-blocked old cluster, and its password is not exposed."""

from __future__ import annotations

import json
import stat

import grpc
import pytest

from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.workload import Client
from tests.servers import Server, etcdctl

pytestmark = pytest.mark.all


@pytest.fixture
def source(source: Server) -> Server:
    Client(source.endpoint).put(b"k", b"1")
    return source


def test_generated_root_password_is_stored_only_in_a_file_private_to_its_owner(source: Server, mirror: Mirror) -> None:
    """The cutover creates this password when it enables auth to block writes to the source."""
    file = mirror.data_dir / "migrate" / "old-cluster-root-password"
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    reports = [run_subcommand("cutover", mirror.data_dir)]
    password = file.read_text().strip()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    reports += [mirror.status(), run_subcommand("stop", mirror.data_dir, "--complete")]
    assert all(str(file) in report["old_cluster"] for report in reports)
    with pytest.raises(grpc.RpcError):
        Client(source.endpoint).put(b"k", b"2")
    assert etcdctl(source.endpoint, f"--user=root:{password}", "get", "k").stdout == b"k\n1\n"
    mirror.kill()
    reports.append(run_subcommand("status", mirror.data_dir))  # the saved status, after the process has exited
    assert password not in json.dumps(reports) + mirror.log.read_text()


@pytest.mark.parametrize("way_back", ["rollback", "stop"])
def test_unblocking_writes_restores_the_auth_settings_of_the_old_cluster(
    source: Server, mirror: Mirror, way_back: str
) -> None:
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    run_subcommand("cutover", mirror.data_dir)
    report = run_subcommand(way_back, mirror.data_dir, *(("--complete", "--unfence") if way_back == "stop" else ()))
    assert report["old_cluster"] == "not fenced: clients can write to the old cluster"
    Client(source.endpoint).put(b"k", b"2")
    assert etcdctl(source.endpoint, "user", "list").stdout == b""
    assert not (mirror.data_dir / "migrate" / "old-cluster-root-password").exists()
