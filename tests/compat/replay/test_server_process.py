"""Only the user can reach the server of a replay."""

from contextlib import closing

import psutil
import pytest
from pyetcd.compat.replay.server_under_test.cleanup_process import workspace
from pyetcd.compat.replay.server_under_test.connection import Candidate
from pyetcd.compat.replay.server_under_test.process import CandidateProcess

from pyetcd.launch import watchdog
from tests.clusters.cluster import eventually
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


@pytest.mark.parametrize("program", ["./etcd", "../here/etcd", "./start"])
def test_server_with_a_relative_path_listens_only_in_the_private_directory(program, tmp_path, monkeypatch):
    (here := tmp_path / "here").mkdir()
    (here / "etcd").symlink_to(require_tool("etcd"))
    (here / "start").write_text(f'#!/bin/sh\nexec "$(dirname "$0")/../../{tmp_path.name}/here/etcd" "$@"\n')
    (here / "start").chmod(0o755)
    monkeypatch.chdir(here)
    (temporary := tmp_path / ("longer-than-a-socket-path" * 5)).mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(temporary))
    with workspace() as place, CandidateProcess([program], place) as process:
        with closing(Candidate(process, has_auth=False)) as candidate:
            assert candidate.revision() == 1
        server = psutil.Process(process.pid)
        assert not [each for each in server.net_connections("tcp") if each.status == psutil.CONN_LISTEN]
        assert sum(each.is_socket() and not each.is_symlink() for each in place.directory.rglob("*")) == 2
        assert not place.directory.stat().st_mode & 0o077
    assert {each.name for each in here.iterdir()} == {"etcd", "start"}


def test_server_that_its_wrapper_left_in_the_background_ends_with_the_replay():
    with workspace() as place, closing(CandidateProcess(["sh", "-c", "sleep 300 & echo $!"], place)) as process:
        process.launch()
        process.process.wait()
        server = int(process.log_text())
        assert watchdog.running(server)
    eventually(lambda: not watchdog.running(server))


def test_wrapper_that_changes_its_directory_leaves_no_socket_there(tmp_path):
    command = ["sh", "-c", f'cd "{tmp_path}"; exec "$0" "$@"', str(require_tool("etcd"))]
    with workspace() as place, CandidateProcess(command, place):
        assert sum(each.is_socket() for each in tmp_path.iterdir()) == 2
    assert not list(tmp_path.iterdir())
