"""tools/download_python.py with a channel that has a small stand-in for Python."""

import json
import signal
import socket
import subprocess
import sys

import pytest

from pyetcd.launch import conda_download
from tests.conda_channel import write_package
from tests.upstream_tools import ROOT
from tools import download_python


def write_python(channel, script="echo 3.14"):
    return write_package(
        channel / "noarch", "python", "3.14.1", {"bin/python3": script, "ssl/cert.pem": ""}, build="0_cp314"
    )


def publish(channel, *packages):
    (channel / "noarch/repodata.json").write_text(json.dumps({"packages": dict(packages)}))


@pytest.fixture
def channel(tmp_path):
    (tmp_path / "channel/noarch").mkdir(parents=True)
    publish(tmp_path / "channel", write_python(tmp_path / "channel"))
    return tmp_path / "channel"


def start(directory, url):
    command = [sys.executable, ROOT / "tools/download_python.py", "venv/python", url]
    variables = {"HOME": str(directory / "home")}
    return subprocess.Popen(
        command, cwd=directory, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )


def finish(process):
    output = process.communicate()[0]
    return process.returncode, output


def test_concurrent_runs_replace_an_interrupted_download_once(channel, tmp_path):
    (leftover := tmp_path / "venv/python/bin/leftover").parent.mkdir(parents=True)
    leftover.touch()
    results = [*map(finish, [start(tmp_path, channel.as_uri()) for _ in range(2)])]
    assert sorted((status, "Downloading" in output) for status, output in results) == [(0, False), (0, True)], results
    assert subprocess.check_output([tmp_path / "venv/python/bin/python3"], text=True) == "3.14\n"
    assert not leftover.exists() and not (tmp_path / "home").exists()


@pytest.mark.parametrize("problem", ["no package", "missing file", "does not run"])
def test_failed_download_leaves_nothing_and_says_what_to_install(problem, channel, tmp_path):
    if problem == "missing file":
        next(channel.glob("noarch/python*")).unlink()
    else:
        publish(channel, *([write_python(channel, "exit 1")] if problem == "does not run" else []))
    status, output = finish(start(tmp_path, channel.as_uri()))
    assert status == 1 and "install Python 3.14" in output.splitlines()[-1] and "Traceback" not in output
    assert not (tmp_path / "venv").exists()


def test_download_that_is_stopped_by_a_signal_leaves_nothing(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        process = start(tmp_path, f"http://127.0.0.1:{silent.getsockname()[1]}/channel")
        with silent.accept()[0]:
            process.send_signal(signal.SIGTERM)
            status, output = finish(process)
    assert status == 130 and "Traceback" not in output and not (tmp_path / "venv").exists()


def test_downloaded_python_trusts_the_cas_of_the_system(channel, tmp_path, monkeypatch):
    (system := tmp_path / "system.crt").write_text("corporate CA")
    monkeypatch.setattr(conda_download, "SYSTEM_CA_FILES", (str(tmp_path / "missing"), str(system)))
    download_python.download(tmp_path / "venv/python", channel.as_uri())
    assert (tmp_path / "venv/python/ssl/cert.pem").read_text() == "corporate CA"
