"""The GitHub workflows provide the toolchains and the permissions that the tests need."""

import math
import os
import re
import subprocess

import pytest
import yaml

from tests.clusters.python_versions import PYTHONS
from tests.upstream_tools import ROOT

GITHUB = ROOT / ".github"


def steps(workflow, job):
    return yaml.safe_load((GITHUB / "workflows" / workflow).read_text())["jobs"][job]["steps"]


def toolchain_inputs(action):
    toolchains = yaml.safe_load((GITHUB / "actions/toolchains/action.yml").read_text())["runs"]["steps"]
    (inputs,) = (step["with"] for step in toolchains if step.get("uses", "").startswith(f"{action}@"))
    return inputs


def go_version(text, default_patch):
    return (*map(int, text.split(".")), default_patch)[:3]


def test_installed_go_version_satisfies_every_go_module_that_the_tests_build():
    inputs = toolchain_inputs("actions/setup-go")
    # Without check-latest, "1.27" selects whichever patch release the runner has cached.
    installed = go_version(inputs["go-version"], math.inf if inputs.get("check-latest") else 0)
    modules = [path for top in ("compat", "peers", "tests") for path in (ROOT / top).rglob("go.mod")]
    needed = {path: re.search(r"^go (\S+)", path.read_text(), re.MULTILINE)[1] for path in modules}
    assert ROOT / "peers/kine/go.mod" in needed
    assert {path: version for path, version in needed.items() if go_version(version, 0) > installed} == {}


def test_every_python_version_that_the_wheel_is_tested_on_is_installed():
    assert set(PYTHONS) <= set(toolchain_inputs("actions/setup-python")["python-version"].split())


def test_strace_is_allowed_to_attach_before_ci_runs():
    """By default, Ubuntu lets a process trace only its descendants. tests/e2e/test_read_errors.py traces a sibling."""
    commands = [step.get("run") for step in steps("test.yml", "test")]
    assert "sudo sysctl kernel.yama.ptrace_scope=0" in commands[: commands.index(".ci/run")]


@pytest.mark.parametrize(("stage", "program"), [("hunt", "sudo"), ("cluster-faults", "sudo"), ("duel", "make")])
def test_nightly_stage_runs_as_root_only_if_it_simulates_power_loss(tmp_path, stage, program):
    (script,) = (step["run"] for step in steps("scheduled.yml", "check") if "release-check" in step.get("run", ""))
    for name in ("make", "sudo"):
        (tmp_path / name).write_text(f'#!/bin/sh\necho {name} "$@"\n')
        (tmp_path / name).chmod(0o755)
    environment = {"STAGE": stage, "GITHUB_RUN_NUMBER": "7", "GITHUB_STEP_SUMMARY": os.devnull}
    environment["PATH"] = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    printed = subprocess.check_output(["bash", "-e", "-c", script], env=environment, text=True)
    assert printed.startswith(f"{program} ") and printed.endswith(f"make release-check STAGES={stage} SEED=7\n")
