"""The pytest plugin, its fixtures and the test servers. Each figure includes the processes that the job starts."""

import os
import subprocess
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from tempfile import mkdtemp
from unittest.mock import patch

from pyetcd.client import Client
from tests.bench.interfaces.data import pairs
from tests.bench.interfaces.job import OURS, command_cpu, job
from tests.bench.measure import cpu_seconds
from tests.envtest.runs import CONFIG_MAPS, WAITING_COMMAND, owned, start, start_servers
from tests.servers import READY, UPSTREAM_ETCD, command_under_test
from tests.testing.control_plane.planes import assets
from tests.testing.control_plane.suite_runner import PYTEST

UPSTREAM_FIXTURE = f"""
import pytest
from pyetcd.testing import EtcdProcess  # This does not import the server.

class Upstream(EtcdProcess):
    def is_ready(self):
        return {READY!r} in self.log_text()

@pytest.fixture
def etcd():
    flags = ["--unsafe-no-fsync", "--heartbeat-interval=2", "--election-timeout=10"]
    with Upstream({UPSTREAM_ETCD!r}, flags=flags) as server:
        yield server
"""
STORE_TEST = """
def test_{number}({fixture}):
    client = {fixture}.client()
    for key, value in {pairs!r}:
        client.put(key, value)
    assert len(list(client.items("app/"))) == 5
"""


def suite(folder, tests, header=""):
    """Write the tests, 20 to a file. Return a function that runs them without other installed plugins."""
    folder.mkdir(exist_ok=True)
    (folder / "pytest.ini").touch()
    (folder / "conftest.py").write_text(header)
    for first in range(0, len(tests), 20):
        (folder / f"test_{first}.py").write_text("".join(tests[first : first + 20]))

    def run(plugin=("-p", "etcd")):
        environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return command_cpu(*PYTEST, *plugin, cwd=folder, env=environment)

    return run


def store_tests(fixture, count):
    return [STORE_TEST.format(number=number, fixture=fixture, pairs=pairs("app/", 5)) for number in range(count)]


@job("pytest plugin, unused", 100, "tests")
def unused_plugin(folder, size):
    run = suite(folder, [f"def test_{number}():\n    assert str({number}).isdigit()\n" for number in range(size)])
    run()  # pytest caches the bytecode of the tests.
    yield {OURS: run, "no plugin": partial(run, plugin=())}


@job("`etcd` fixture", 2, "tests")
def etcd(folder, size):
    tests = store_tests("etcd", size)
    yield {OURS: suite(folder / "ours", tests), "etcd": suite(folder / "upstream", tests, UPSTREAM_FIXTURE)}


@job("`etcd_process` fixture", 10, "tests")
def etcd_process(folder, size):
    yield {OURS: suite(folder, store_tests("etcd_process", size))}


@job("`etcd_cluster` fixture", 1, "test")
def etcd_cluster(folder, size):
    yield {OURS: suite(folder, store_tests("etcd_cluster", size))}


@job("`test-server`", 10, "resets")
def resets(folder, size):
    def run():
        command = [*command_under_test(), "test-server", "--port=0", "--control=0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server, ExitStack() as stack:
            stack.callback(server.terminate)
            _, url, _, control = server.stdout.readline().split()
            for _ in range(size):
                with Client(url) as client, closing(HTTPConnection(control.removeprefix("http://"))) as connection:
                    assert [client.put(*pair) for pair in pairs("app/", 5)] == [2, 3, 4, 5, 6]
                    connection.request("POST", "/reset")
                    assert connection.getresponse().status < 300
            return cpu_seconds(server.pid)

    yield {OURS: run}


@job("`envtest`", 20, "objects")
def envtest(folder, size):
    def run():
        before = cpu_seconds(os.getpid())
        with ExitStack() as servers, start("--lag=100ms", "--", *WAITING_COMMAND) as process:
            api = start_servers(process, Path(mkdtemp(dir=folder)), servers).api
            with api.open("GET", f"{CONFIG_MAPS}?watch=true") as watch:
                assert all(api.status("POST", CONFIG_MAPS, owned(f"a{number}")) == 201 for number in range(size))
                assert all(b"ADDED" in watch.readline() for _ in range(size))
            used = cpu_seconds(os.getpid()) - before
            assert f"Delayed {size} watch events" in process.communicate(timeout=60)[1]
        return used

    quiet = partial(subprocess.Popen, stderr=subprocess.DEVNULL)
    with patch.dict(os.environ, assets()), patch("subprocess.Popen", quiet):
        yield {OURS: run}
