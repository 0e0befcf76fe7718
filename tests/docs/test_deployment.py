"""Run the configurations of the deployment and monitoring guides."""

from __future__ import annotations

import configparser
import json
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from urllib.request import urlopen

import pytest
import yaml

from pyetcd.launch.ports import free_port
from pyetcd.testing import Etcd
from tests.doc_pages import DOCS, blocks
from tests.docs.shell import PATH, TIMEOUT, url_flags

PAGE = "guides/deployment.md"


def test_prometheus_target_serves_metrics() -> None:
    (scrape,) = yaml.safe_load(blocks("guides/monitoring.md", "yaml")[0])["scrape_configs"]
    (target,) = scrape["static_configs"][0]["targets"]
    with Etcd() as etcd, urlopen(f"http://{target.replace('127.0.0.1:2379', etcd.endpoint)}/metrics") as response:
        assert b"\netcd_server_has_leader 1" in response.read()


def unit(page: str = PAGE) -> str:
    return blocks(page, "ini")[0]


def reports_ready(command: list[str], folder: Path) -> bool:
    """Return whether the command sends systemd's readiness notification."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor:
        supervisor.bind(str(folder / "notify"))
        supervisor.settimeout(TIMEOUT)
        environment = {"PATH": PATH, "NOTIFY_SOCKET": str(folder / "notify")}
        server = subprocess.Popen(command, cwd=folder, env=environment, stderr=subprocess.DEVNULL)
        try:
            return b"READY=1" in supervisor.recv(1000)
        finally:
            server.kill()
            server.wait()


def test_systemd_unit_command_starts_a_server(tmp_path: Path) -> None:
    parser = configparser.ConfigParser()
    parser.read_string(unit())
    program, *flags = parser["Service"]["ExecStart"].replace("/var/lib/pyetcd", str(tmp_path / "data")).split()
    assert reports_ready([Path(program).name, *flags, *url_flags(f"http://127.0.0.1:{free_port()}")], tmp_path)
    assert (tmp_path / "data").exists()


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
@pytest.mark.parametrize("page", [PAGE, "guides/backup/point-in-time-recovery.md"])
def test_systemd_accepts_the_unit_file(page: str, tmp_path: Path) -> None:
    file = tmp_path / "pyetcd.service"
    file.write_text(re.sub(r"ExecStart=\S+", f'ExecStart="{sys.executable}"', unit(page)))
    done = subprocess.run(["systemd-analyze", "verify", file], capture_output=True, text=True, timeout=TIMEOUT)
    assert "pyetcd.service" not in done.stderr, done.stderr


def test_image_entry_point_starts_a_server(tmp_path: Path) -> None:
    """Run the entry point directly, without Docker."""
    (command,) = re.findall(r"^ENTRYPOINT (.*)$", (DOCS.parent / "Dockerfile").read_text(), re.MULTILINE)
    command = command.replace("start-pyetcd", str(DOCS.parent / "tools" / "image.sh"))
    command = command.replace("/data", str(tmp_path / "data")).replace("0.0.0.0:2379", f"0.0.0.0:{free_port()}")
    assert reports_ready([*json.loads(command), f"--listen-peer-urls=http://127.0.0.1:{free_port()}"], tmp_path)
    assert (tmp_path / "data").exists()
