"""Which cluster is the default at each moment of a run. No request needs an API server, so the plane is a stub."""

import json
import os
import socket
import subprocess
import sys
from contextlib import ExitStack
from types import ModuleType

import pytest

from pyetcd.testing.kubernetes.default_cluster import Cluster, default_cluster, unguarded_libraries
from pyetcd_entry.cluster_isolation import _no_server
from tests.testing.control_plane.planes import assets
from tests.testing.control_plane.suite_runner import run_pytest

_no_server()  # Its socket stays open, so open it before the check for leaks begins.

CONFTEST = """
import atexit, os, pathlib, pytest, pyetcd.pytest_plugin
from types import SimpleNamespace
from pyetcd.testing.kubernetes.default_cluster import Cluster, default_cluster

def note(moment):
    with open("moments", "a") as file:
        print(f"{moment}={os.path.basename(os.environ['KUBECONFIG'])}", file=file)

cluster = Cluster(pathlib.Path("plane"), "https://plane.invalid", "", "")
plane = SimpleNamespace(_checkpoints=[], _as_default=lambda: default_cluster(cluster))
pyetcd.pytest_plugin._shared_control_plane = lambda *_: plane
note("import")
atexit.register(note, "exit")

def pytest_runtest_logstart(nodeid):
    if nodeid.endswith("second"):
        note("between")
"""
TESTS = """
import pytest
from conftest import note

@pytest.fixture(scope="module")
def own():
    yield
    note("cleanup")

def test_first(control_plane_session): note("first")
def test_other(own): note("other")
def test_second(control_plane_session): note("second")
"""
STEPS = """
import pytest

@pytest.fixture(scope="class")
def steps(): return []

class TestSteps:
    def test_before(self, steps): steps.append(1)
    def test_wide(self, steps, control_plane_session): steps.append(2)
    def test_after(self, steps): assert steps == [1, 2]
    @pytest.mark.skip
    def test_skipped(self): ...
    def test_dynamic(self, request): request.getfixturevalue("control_plane_session")
"""
UNNAMED_USE = """
import pytest

STATE = []

@pytest.fixture(scope="class")
def state():
    STATE.append(1)
    yield
    STATE.clear()

class TestSteps:
    def test_first(self, state): ...
    def test_before(self): assert STATE
    def test_wide(self, control_plane_session): ...
    def test_after(self): assert STATE
"""
LATE_CLUSTER = """
import os, pytest

@pytest.fixture(scope="session", autouse=True)
def cluster(): os.rename("later", "own")

def test_wide(control_plane_session): ...
def test_other(): ...
"""
CLIENTS = """
import lightkube, pytest
from kubernetes import client, config
from lightkube.resources.core_v1 import ConfigMap

config.load_kube_config()
OFFICIAL, LIGHTKUBE = client.CoreV1Api(), lightkube.KubeConfig.from_env("missing")

def test_clients():
    assert "must-request" in OFFICIAL.api_client.configuration.host
    assert "must-request" in LIGHTKUBE.get().cluster.server
    with pytest.raises(Exception, match="refused"):
        list(lightkube.Client(LIGHTKUBE).list(ConfigMap))
"""


@pytest.fixture(autouse=True)
def users_cluster(tmp_path, monkeypatch):
    """A port in the default configuration, to which nothing may connect."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        cluster = {"name": "a", "cluster": {"server": f"https://127.0.0.1:{server.getsockname()[1]}"}}
        context = {"name": "production", "context": {"cluster": "a"}}
        config = {"current-context": "production", "clusters": [cluster], "contexts": [context]}
        (tmp_path / "own").write_text(json.dumps(config))
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / "own"))
        yield
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


def run_suite(folder, *arguments):
    (folder / "conftest.py").write_text(CONFTEST)
    (folder / "test_a.py").write_text(TESTS)
    output = run_pytest(folder, *arguments)
    assert "3 passed" in output, output
    return output, dict(line.split("=") for line in (folder / "moments").read_text().split())


def test_isolation_hides_the_users_cluster_from_the_first_conftest_until_the_exit(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\ncontrol_plane_isolation = true")
    output, moments = run_suite(tmp_path)
    assert len(moments) == 7 and "own" not in moments.values() and moments["between"] == "plane"
    assert "production" not in output


@pytest.mark.all
def test_isolation_applies_to_clients_that_are_configured_on_import(tmp_path):
    (tmp_path / "test_a.py").write_text(CLIENTS)
    assert "1 passed" in (output := run_pytest(tmp_path, "-o", "control_plane_isolation=true")), output


@pytest.mark.parametrize("workers", [0, pytest.param(1, marks=pytest.mark.all)])
def test_without_isolation_other_tests_run_first_and_the_redirection_spans_the_rest(tmp_path, workers):
    output, moments = run_suite(tmp_path, f"-n{workers}")
    assert [name for name in moments if moments[name] == "own" and name != "between"] == [
        "import", "other", "cleanup", "exit",
    ]  # fmt: skip
    assert moments["first"] == moments["second"] == "plane" and (workers or moments["between"] == "plane")
    (line,) = [line for line in output.splitlines() if "production" in line]
    assert "control_plane_isolation = true" in line


def test_order_is_kept_and_the_redirected_test_is_named_if_the_user_has_no_cluster(tmp_path, monkeypatch):
    (tmp_path / "own").unlink()
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    output, moments = run_suite(tmp_path)
    assert list(moments) == ["import", "first", "other", "between", "second", "cleanup", "exit"]
    assert output.count("pyetcd:") == 1 and "\n  test_a.py::test_other\n" in output, output


@pytest.mark.parametrize("workers", [0, pytest.param(1, marks=pytest.mark.all)])
def test_class_keeps_its_order_and_fixtures_and_the_summary_names_the_redirected_test(tmp_path, workers):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_a.py").write_text(STEPS)
    output = run_pytest(tmp_path, f"-n{workers}")
    assert "4 passed" in output and "the fixture steps started with your cluster" in output, output
    assert [each for each in output.split() if "::" in each] == ["test_a.py::TestSteps::test_after"]


def test_class_fixture_lasts_for_later_tests_that_do_not_request_it(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_a.py").write_text(UNNAMED_USE)
    assert "4 passed" in (output := run_pytest(tmp_path)), output


def test_summary_names_the_redirected_test_if_a_fixture_creates_the_users_cluster(tmp_path, monkeypatch):
    (tmp_path / "own").rename(tmp_path / "later")
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_a.py").write_text(LATE_CLUSTER)
    output = run_pytest(tmp_path)
    assert "2 passed" in output and "test_a.py::test_other" in output, output


def test_other_tests_keep_the_users_cluster_with_failed_first(tmp_path):
    (cache := tmp_path / ".pytest_cache/v/cache").mkdir(parents=True)
    (cache / "lastfailed").write_text('{"test_a.py::test_first": true}')
    _, moments = run_suite(tmp_path, "-p", "cacheprovider", "--failed-first")
    assert moments["other"] == moments["cleanup"] == "own"


def test_cleanup_keeps_the_users_cluster_if_a_scheduler_picks_another_wide_test(tmp_path):
    (tmp_path / "scheduler.py").write_text(
        "def pytest_runtestloop(session): session.items.append(session.items.pop(1))"
    )
    _, moments = run_suite(tmp_path, "-p", "scheduler")
    assert moments["other"] == moments["cleanup"] == "own"


def test_redirection_lasts_until_the_last_block_ends_in_any_order(tmp_path):
    before = dict(os.environ)
    with ExitStack() as session:
        with default_cluster(Cluster("module", "https://a.invalid", "", "")):
            session.enter_context(default_cluster(Cluster("session", "https://b.invalid", "", "")))
        with default_cluster(None):
            assert os.environ["KUBECONFIG"] == "session"
    assert dict(os.environ) == before


def test_kubectl_before_the_control_plane_can_do_a_dry_run_but_has_no_server():
    command = [f"{assets()['KUBEBUILDER_ASSETS']}/kubectl", "create", "configmap", "a"]
    with default_cluster(None):
        subprocess.run([*command, "--dry-run=client"], check=True)
        assert "must-request-the-control_plane" in subprocess.run(command, capture_output=True, text=True).stderr


def test_unknown_and_changed_libraries_are_reported_as_unguarded(monkeypatch):
    for name in ("pykube", "kr8s", "kr8s._api"):
        monkeypatch.setitem(sys.modules, name, ModuleType(name))
    assert unguarded_libraries() == ["kr8s", "pykube"]
