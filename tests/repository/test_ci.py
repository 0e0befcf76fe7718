"""CI fails if any stage fails or a test is skipped unexpectedly, and its two passes together run every test."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.upstream_tools import NO_ROCKSDB, ROOT

PASSES = """
import subprocess, pytest
from tests.servers import command_under_test

IMPORTED = command_under_test()

@pytest.fixture(scope="module", params=["pyetcd", "etcd"])
def server(request):
    return request.param == "pyetcd" and command_under_test()

@pytest.fixture(scope="module")
def shared():
    return command_under_test()

@pytest.fixture(scope="module")
def proxy(request):
    return request.getfixturevalue("shared")

def test_asks(): command_under_test()
def test_starts(): subprocess.run(["true", *IMPORTED])
def test_starts_helper(): subprocess.run(["true", "-m", "tests.clusters.faults"])
def test_first(server): pass
def test_second(server): pass
def test_shared(shared): pass
def test_shared_by_name(request): request.getfixturevalue("shared")
def test_new_proxy(proxy): pass
def test_cached_proxy(proxy): pass
def test_independent(): subprocess.run(["true"])
def test_skipped(): pytest.skip()
def test_long(): pass
"""
SKIPS = f"""
import pytest

def test_listed(): pytest.skip({NO_ROCKSDB!r})
def test_call(): pytest.skip("no tool")
@pytest.mark.skipif(True, reason="no tool")
def test_mark(): pass
@pytest.mark.parametrize("value", [])
def test_no_parameters(value): pass
@pytest.mark.xfail
def test_expected_failure(): assert False
"""
TARGETS = ["peers", "check", "test", "docs", "oldest", "newest", "compiled", "check-compiled", "test-all"]


def run_pytest(directory, plugin, *options, **variables):
    start = f"import sys, pytest; sys.path.append({str(ROOT)!r}); sys.exit(pytest.main())"
    command = [sys.executable, "-c", start, "--disable-plugin-autoload", "-p", f"tests.plugins.{plugin}", *options]
    return subprocess.run(command, cwd=directory, env=os.environ | variables, capture_output=True, text=True)


def test_second_pass_omits_only_the_tests_that_passed_without_the_server_under_test(tmp_path):
    (tmp_path / "test_a.py").write_text(PASSES)
    first = run_pytest(tmp_path, "passes", "--finished-tests=finished", "-p", "xdist", "-n1", "-k", "not test_long")
    assert first.returncode == 0, first.stdout + first.stderr
    second = run_pytest(tmp_path, "passes", "--finished-tests=finished", "--collect-only", "-q")
    assert set(re.findall(r"::test_(\S+)", second.stdout)) == {
        *("asks", "starts", "starts_helper", "first[pyetcd]", "second[pyetcd]"),
        *("shared", "shared_by_name", "new_proxy", "cached_proxy", "skipped", "long"),
    }


@pytest.mark.parametrize(
    ("required", "status", "summary"), [("1", 1, "= 2 failed, 1 skipped, 3 errors"), ("", 0, "= 5 skipped, 1 xfailed")]
)
def test_unlisted_skips_fail_only_if_all_tools_are_required(tmp_path, required, status, summary):
    (tmp_path / "test_a.py").write_text(SKIPS)
    (tmp_path / "test_b.py").write_text("import pytest\npytest.importorskip('not_installed')")
    done = run_pytest(tmp_path, "skips", "--continue-on-collection-errors", PYETCD_REQUIRE_TOOLS=required)
    assert done.returncode == status and summary in done.stdout, done.stdout + done.stderr


def run_ci(directory, failing=""):
    """Run a copy of .ci/run with stand-ins for its programs. Return the result and the targets that it made."""
    script = shutil.copytree(ROOT / ".ci", directory / ".ci") / "run"
    programs = {"make": f'echo "$1" >>targets; [ "$1" != "{failing}" ]', "go": "", "apt-get": "", "sudo": ""}
    for name, code in programs.items():
        (directory / name).write_text(f"#!/bin/sh\n{code}\n")
        (directory / name).chmod(0o755)
    environment = {"PATH": f"{directory}{os.pathsep}{os.environ['PATH']}"}
    done = subprocess.run(["bash", script], env=environment, capture_output=True, text=True)
    return done, (directory / "targets").read_text().split()


def test_successful_ci_run_makes_each_target_once_and_prints_the_durations(tmp_path):
    done, targets = run_ci(tmp_path)
    assert done.returncode == 0, done.stderr
    assert sorted(targets) == sorted(TARGETS)
    assert [each for each in targets if each != "peers"][:2] == ["check", "test"]
    assert len(re.findall(r"^ *\d+:\d\d  passed ", done.stdout, re.MULTILINE)) == len(TARGETS) + 1


@pytest.mark.parametrize("target", TARGETS)
def test_failed_stage_fails_ci_and_is_not_retried(tmp_path, target):
    done, targets = run_ci(tmp_path, failing=target)
    assert done.returncode != 0 and done.stdout.count("FAILED") == 2  # The stage and the total have failed.
    assert targets.count(target) == 1
