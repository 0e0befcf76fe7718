"""Run the commands of the workflows in docs/guides/testing/github-actions.md."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from pyetcd.launch.ports import free_port
from tests.doc_pages import blocks
from tests.docs.shell import run

pytestmark = pytest.mark.all

INSTALLED = re.compile(r"^(pip|pipx) install .*vars\.PYETCD_SOURCE")


def steps(job: str) -> list[dict[str, Any]]:
    """Return the steps that a job runs after it has installed pyetcd."""
    (found,) = [
        jobs[job]
        for block in blocks("guides/testing/github-actions.md", "yaml")
        if job in (jobs := yaml.safe_load(block)["jobs"])
    ]
    commands = [step for step in found["steps"] if "run" in step]
    assert INSTALLED.match(commands[0]["run"])
    return commands[1:]


def test_pytest_step_of_the_github_actions_example_can_use_the_etcd_fixture(tmp_path: Path) -> None:
    (step,) = steps("python")
    (tmp_path / "test_job.py").write_text("def test_it(etcd):\n    etcd.client().put('a', '1')\n")
    command = [sys.executable, "-m", step["run"], "-p", "no:cacheprovider"]
    assert "1 passed" in subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout


def test_workflow_for_non_python_projects_starts_a_healthy_server(tmp_path: Path) -> None:
    start, test, log = steps("any-language")
    port = str(free_port())
    flags = f"--listen-client-urls=http://127.0.0.1:{port} --advertise-client-urls=http://127.0.0.1:{port}"
    script = start["run"].replace("--unsafe", f"{flags} --listen-peer-urls=http://127.0.0.1:{free_port()} --unsafe")
    script += '\nuntil grep -qs "ready to serve" "$RUNNER_TEMP/etcd.log"; do sleep 0.1; done'
    address = test["env"]["ETCD_ENDPOINTS"]
    output = run(
        f"RUNNER_TEMP={tmp_path}\n{script}\ncurl --silent {address}/version\n{log['run']}".replace(
            ":2379/", f":{port}/"
        ),
        tmp_path,
    )
    assert '"health":"true"' in output and '"etcdserver":"3.7.1"' in output and "ready to serve" in output
