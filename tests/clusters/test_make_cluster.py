"""``make cluster`` runs three members in one terminal, prints a line for each, and stops them together."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clusters.cluster import eventually
from tests.servers import HIDE_ENGINE, etcdctl, free_ports
from tests.upstream_tools import ROOT
from tools.run_cluster import Member

NAMES = ("infra1", "infra2", "infra3")


def words(members: list[Member], before: str = "pass") -> list[str]:
    code = f"import sys; {before}; from tools.run_cluster import Member, main; sys.exit(main({members}))"
    return [sys.executable, "-c", code]


def new_members() -> list[Member]:
    return [Member(name, *(f"http://127.0.0.1:{next(free_ports)}" for _ in "cp")) for name in NAMES]


def run_until_ready(members: list[Member], folder: Path) -> str:
    """Start the cluster, write a key, send Ctrl-C, and return the terminal output."""
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    with (folder / "seen").open("w+") as seen:
        terminal = subprocess.Popen(words(members), cwd=folder, env=environment, stdout=seen, stderr=seen)
        try:
            eventually(lambda: "try: etcdctl" in (folder / "seen").read_text() or terminal.poll() is not None)
            assert etcdctl(members[2].client_url, "put", "key", "value").returncode == 0
        finally:
            terminal.send_signal(signal.SIGINT)
            assert terminal.wait(60) == 0
    return (folder / "seen").read_text()


@pytest.mark.all
def test_member_whose_address_is_in_use_is_not_reported_ready(tmp_path: Path) -> None:
    members = new_members()
    with socket.create_server(("127.0.0.1", int(members[0].client_url.rpartition(":")[2]))):
        said = run_until_ready(members, tmp_path)
    assert "infra1 | exited with status 1" in said and "infra1 is ready" not in said
    assert "infra2 is ready" in said and "infra3 is ready" in said


@pytest.mark.all
def test_make_cluster_starts_and_stops_three_members(tmp_path: Path) -> None:
    members = new_members()
    said = run_until_ready(members, tmp_path)
    assert all(f"{member.name} is ready at {member.client_url}" in said for member in members)
    assert said.count("(leader)") == 1 and "exited with status" not in said
    assert etcdctl(members[0].client_url, "--dial-timeout=1s", "--command-timeout=1s", "get", "key").returncode != 0


@pytest.mark.all
def test_signal_that_another_thread_receives_stops_the_cluster(tmp_path):
    """The kernel can choose any thread, for example if two signals arrive together."""
    # The summary's thread prints its first line while the main thread waits for the members.
    send = "lambda line: 'is ready' in line and signal.pthread_kill(threading.get_ident(), signal.SIGTERM)"
    before = f"import signal, threading, tools.run_cluster; tools.run_cluster.print_line = {send}"
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    assert subprocess.run(words(new_members(), before), cwd=tmp_path, env=environment).returncode == 0


def test_make_cluster_suggests_make_engine_when_the_raft_extension_is_missing() -> None:
    done = subprocess.run(words([], HIDE_ENGINE), cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 1
    assert "make engine" in done.stderr and done.stderr.count("\n") == 1
