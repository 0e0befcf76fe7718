"""Temporary processes ignore the settings of the user's server, and end with their parent."""

import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

import psutil
import pytest
from pyetcd.compat.kubernetes.processes import Process

from pyetcd.launch import watchdog
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.temporary_process import inherited_environment
from tests.clusters.cluster import eventually
from tests.upstream_tools import ROOT

PARENT = """
import os, sys, threading
from pyetcd.launch.etcd_process import EtcdProcess

server = EtcdProcess(["sh", "-c", "trap '' TERM; sleep 300; true"])
thread = threading.Thread(target=server.launch)
thread.start()
thread.join()
if os.fork():  # The forked copy outlives the parent.
    print(server.pid, server.folder, flush=True)
sys.stdin.read()
"""
KILLED_DURING_THE_START = """
import os, pathlib, signal, subprocess, sys
from pyetcd.launch.temporary_process import start_process

def start_and_die(*arguments, start=subprocess.Popen, **options):
    process = start(*arguments, **options)
    if "sh" in process.args:
        print(process.stdout.readline().decode(), flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
    return process

subprocess.Popen = start_and_die
start_process(
    ["sh", "-c", "sleep 300 & echo $$ $!; wait"], temporary_directory=pathlib.Path(sys.argv[1]), stdout=subprocess.PIPE
)
"""
MEMBER_SETTINGS = "WAL_DIR DATA_DIR CONFIG_FILE NAME LOG_OUTPUTS LISTEN_METRICS_URLS DISCOVERY_SRV FUTURE_SETTING"
DIRECT_POPEN = {
    "migrate/switch/proxy_control.py": "A relay ends after one request, or when its standard input closes.",
    "migrate/methods/replace/identify_program.py": "It waits for --version, which runs in the environment of a member.",
    "pyetcd/launch/temporary_process.py": "is the launcher",
    "migrate/methods/replace/launch.py": "starts members that must keep running",
    "migrate/fencing/run_fence_command.py": "runs the user's command in the user's environment",
    "compat/record/session.py": "starts a process that exits when its input closes",
    "compat/replay/server_under_test/cleanup_process.py": "starts a process that exits when its input closes",
    "compat/applications/coredns/compatibility_checks.py": "runs inside a temporary process",
    "compat/clients/etcdctl/compatibility_checks.py": "runs inside a temporary process",
    "conformance/fault_injection/sandbox/disk_stall.py": "runs inside a PID namespace",
    "conformance/fault_injection/sandbox/namespaces.py": "starts the first process of a PID namespace",
}


def test_wrapped_server_outlives_its_starting_thread_but_not_its_killed_parent():
    with subprocess.Popen([sys.executable, "-c", PARENT], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        pid, folder = parent.stdout.readline().decode().strip().split(maxsplit=1)
        (server,) = eventually(psutil.Process(int(pid)).children)
        assert watchdog.running(int(pid)) and watchdog.running(server.pid)
        parent.kill()
        eventually(lambda: not Path(folder).exists())
        eventually(lambda: not watchdog.running(int(pid)) and not watchdog.running(server.pid))


@pytest.mark.skipif(sys.platform != "linux", reason="The watchdog reads /proc")
def test_process_ends_if_its_parent_is_killed_before_it_has_reported_the_id(tmp_path):
    (directory := tmp_path / "temporary").mkdir()
    parent = subprocess.run([sys.executable, "-c", KILLED_DURING_THE_START, directory], stdout=subprocess.PIPE)
    wrapper, server = map(int, parent.stdout.split())
    eventually(lambda: not watchdog.running(wrapper) and not watchdog.running(server) and not directory.exists())


@pytest.mark.parametrize(("grace", "listings_left"), [(float("inf"), 0), (0, 2)], ids=["exit", "exec"])
def test_closed_pipe_ends_processes_only_after_the_parent_is_gone_or_the_grace_period(grace, listings_left):
    listings, left_at_the_end = [{(os.getppid(), "start"): 1}] * 4, []
    with (
        patch.object(watchdog, "GRACE_SECONDS", grace),
        patch.object(watchdog, "running", lambda pid: listings.pop() if listings else {}),
        patch.object(watchdog, "end", lambda processes: left_at_the_end.append(len(listings))),
        patch("signal.signal"),
        patch("os.fork", return_value=0),
        patch("sys.stdin", []),
    ):
        watchdog.main()
    assert left_at_the_end[0] == listings_left


def test_watchdog_ignores_a_later_process_with_the_same_id():
    assert watchdog.with_descendants(set(watchdog.running(os.getpid())))
    assert not watchdog.with_descendants({(os.getpid(), "an earlier start time")})


@pytest.mark.skipif(not Path("/bin/ps").exists(), reason="ps is not installed")
def test_processes_are_found_with_ps_on_systems_without_proc():
    assert [(pid, parent) for (pid, _), parent in watchdog.running_according_to_ps(os.getpid()).items()] == [
        (os.getpid(), os.getppid())
    ]


def test_servers_get_explicit_and_harmless_variables_but_no_settings_of_a_member(tmp_path, monkeypatch):
    for name in MEMBER_SETTINGS.split():
        monkeypatch.setenv(f"ETCD_{name}", "of-the-user")
    monkeypatch.setenv("ETCD_LOG_LEVEL", "debug")
    server = EtcdProcess(["sh", "-c", "env"], tmp_path, environment={"ETCD_WAL_DIR": "explicit"})
    other = Process(["env"], tmp_path / "other")
    server.launch()
    other.start()
    server.process.wait()
    eventually(lambda: not other.running)
    for log in (server.log, other.log):
        inherited = {line for line in log.read_text().splitlines() if line.startswith("ETCD_")}
        assert "ETCD_LOG_LEVEL=debug" in inherited and "of-the-user" not in str(inherited)
        assert ("ETCD_WAL_DIR=explicit" in inherited) == (log == server.log)


def test_variable_is_dropped_if_the_command_has_the_same_flag(monkeypatch):
    monkeypatch.setenv("ETCD_LOG_LEVEL", "debug")
    assert inherited_environment(["etcd", "--log-level", "warn"]).get("ETCD_LOG_LEVEL") is None


def test_every_background_process_uses_the_launcher_or_has_a_listed_reason():
    packages = ("pyetcd", "backup", "migrate", "compat", "conformance", "tools")
    files = (path.relative_to(ROOT) for package in packages for path in (ROOT / package).rglob("*.py"))
    own = (path for path in files if not any(part.startswith(".") or part == "node_modules" for part in path.parts))
    assert {str(path) for path in own if "Popen(" in (ROOT / path).read_text()} <= DIRECT_POPEN.keys()
