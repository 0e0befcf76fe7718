"""What docs/guides/deployment.md and the README tell their readers to type does what the pages say."""

from __future__ import annotations

import configparser
import json
import os
import re
import shutil
import socket
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from urllib.request import urlopen

import pytest
import yaml

from pyetcd.launch.ports import free_port
from pyetcd.testing import Etcd
from tests.pages import DOCS, blocks
from tests.peers import FOLDER, need

PAGE = "guides/deployment.md"
TIMEOUT = 120
SERVER = re.compile(r"^(pyetcd .*) &$", re.MULTILINE)
STARTED = r'\1 2>log & until grep -q "ready to serve" log; do sleep 0.1; done; mv log log.$!'
"""A reader goes on when the server is there."""
PATH = os.pathsep.join([str(Path(sys.executable).parent), str(FOLDER), os.environ["PATH"]])


def own_ports(client: str) -> list[str]:
    """Flags for a server that would use etcd's own ports."""
    peer = f"http://127.0.0.1:{free_port()}"
    return [f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"]


def test_the_commands_one_after_the_other(tmp_path: Path) -> None:
    need("etcdctl")
    ports = defaultdict(free_port)
    client = f"http://127.0.0.1:{ports['2379']}"
    text = re.sub(
        r"(?<=127\.0\.0\.1:)\d+", lambda port: str(ports[port[0]]), "".join(blocks(PAGE, "sh")).replace("\\\n", "")
    )
    text = re.sub(r"\betcdctl (?!--endpoints)", f"etcdctl --endpoints={client} ", text)
    script = SERVER.sub(STARTED, text.replace("here.etcd", f"here.etcd {' '.join(own_ports(client))}"))
    around = {"PATH": PATH, "ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}
    command = ["timeout", str(TIMEOUT), "bash", "-eu", "-c", f"trap 'kill $(jobs -p); wait' EXIT\n{script}"]
    done = subprocess.run(command, cwd=tmp_path, env=around, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.startswith("OK\ngreeting\nhello\n")
    assert "\nconsistent\ngreeting\n" in done.stdout
    assert done.stdout.endswith("Authentication Enabled\nOK\n")


def test_the_python_code_of_the_readme() -> None:
    with Etcd() as etcd:
        for block in blocks("../README.md", "python"):
            names: dict[str, object] = {}
            exec(block.replace("127.0.0.1:2379", etcd.endpoint), names)
            for name, test in names.items():
                if name.startswith("test_") and callable(test):
                    test(etcd)
        assert etcd.client().get("/app/colour") is not None


def test_prometheus_finds_its_target() -> None:
    (scrape,) = yaml.safe_load(blocks(PAGE, "yaml")[0])["scrape_configs"]
    (target,) = scrape["static_configs"][0]["targets"]
    with Etcd() as etcd, urlopen(f"http://{target.replace('127.0.0.1:2379', etcd.endpoint)}/metrics") as answer:
        assert b"\netcd_server_has_leader 1" in answer.read()


# -- what others start: systemd and Docker ---------------------------------------------------------------------------


def unit() -> str:
    return blocks(PAGE, "ini")[0]


def comes_up(command: list[str], folder: Path) -> bool:
    """Whether the command tells its supervisor that it is ready."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor:
        supervisor.bind(str(folder / "notify"))
        supervisor.settimeout(TIMEOUT)
        around = {"PATH": PATH, "NOTIFY_SOCKET": str(folder / "notify")}
        server = subprocess.Popen(command, cwd=folder, env=around, stderr=subprocess.DEVNULL)
        try:
            return b"READY=1" in supervisor.recv(1000)
        finally:
            server.kill()
            server.wait()


def test_the_unit_starts_a_server(tmp_path: Path) -> None:
    parser = configparser.ConfigParser()
    parser.read_string(unit())
    program, *flags = parser["Service"]["ExecStart"].replace("/var/lib/pyetcd", str(tmp_path / "data")).split()
    assert comes_up([Path(program).name, *flags, *own_ports(f"http://127.0.0.1:{free_port()}")], tmp_path)
    assert (tmp_path / "data").exists()


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
def test_systemd_takes_the_unit(tmp_path: Path) -> None:
    file = tmp_path / "pyetcd.service"
    file.write_text(re.sub(r"ExecStart=\S+", f'ExecStart="{sys.executable}"', unit()))
    done = subprocess.run(["systemd-analyze", "verify", file], capture_output=True, text=True, timeout=TIMEOUT)
    assert "pyetcd.service" not in done.stderr, done.stderr


def test_the_image_starts_a_server(tmp_path: Path) -> None:
    """Its command, without the image."""
    (command,) = re.findall(r"^ENTRYPOINT (.*)$", (DOCS.parent / "Dockerfile").read_text(), re.MULTILINE)
    command = command.replace("start-pyetcd", str(DOCS.parent / "tools" / "image.sh"))
    command = command.replace("/data", str(tmp_path / "data")).replace("0.0.0.0:2379", f"0.0.0.0:{free_port()}")
    assert comes_up([*json.loads(command), f"--listen-peer-urls=http://127.0.0.1:{free_port()}"], tmp_path)
    assert (tmp_path / "data").exists()
