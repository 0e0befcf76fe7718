"""Smoke-test an installation outside the source tree: server, client, conformance suite, migration and pytest fixture.

usage: PYTHON -P tools/smoke_test.py [client|judge|migration|fixture ...]

PYTHON is the installation's interpreter. The arguments select the tests to run, and ``judge`` selects the conformance
suite. By default, all tests run. Every test also exercises the server.
"""

from __future__ import annotations

import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import pyetcd
from pyetcd.client import Client
from pyetcd.launch.etcd_process import EtcdProcess

SOURCE = Path(__file__).resolve().parent.parent
PYETCD = str(Path(sysconfig.get_path("scripts"), "pyetcd"))
TIMEOUT_SECONDS = 120.0  # seconds, enough for a slow machine
TEST = """
def test_an_etcd(etcd):
    etcd.client().put("greeting", "hello")
    assert etcd.client().get("greeting").text == "hello"
"""


def client() -> None:
    with EtcdProcess(PYETCD) as etcd, Client(etcd.endpoint, timeout=TIMEOUT_SECONDS) as connected:
        connected.put("greeting", "hello")
        etcd.restart()
        found = connected.get("greeting")
        assert found is not None and found.text == "hello"


def conformance() -> None:
    subprocess.run([PYETCD, "conformance", "run", "--server", PYETCD, "--only", "kv/put_arguments"], check=True)


def migration() -> None:
    with EtcdProcess(PYETCD) as source:
        with Client(source.endpoint) as connected:
            connected.put("greeting", "hello")
        with EtcdProcess([PYETCD, "migrate", "start", "--from", source.url]) as mirror:
            verify = [PYETCD, "migrate", "verify", "--data-dir", str(mirror.data_dir)]
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while subprocess.run(verify).returncode != 0:
                assert time.monotonic() < deadline, mirror.log_text()
                time.sleep(0.5)


def fixture() -> None:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "test_fixture.py").write_text(TEST)
        subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"], cwd=directory, check=True)


PARTS: dict[str, Callable[[], None]] = {
    "client": client,
    "judge": conformance,
    "migration": migration,
    "fixture": fixture,
}


def main(names: list[str]) -> None:
    location = Path(pyetcd.__file__).resolve()
    if location.is_relative_to(SOURCE / "pyetcd"):
        sys.exit(
            f"pyetcd was imported from the source tree ({location}). Run this script with the interpreter of an "
            "environment in which the pyetcd package is installed"
        )
    for name in names or PARTS:
        PARTS[name]()
        print(f"{name}: works", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
