"""CI fails if any stage fails or a test is skipped unexpectedly, and its two passes together run every test."""

import os
import re
import shutil
import subprocess
import sys
from itertools import product

import pytest

from tests.plugins.file_groups import GROUPS
from tests.plugins.selection import REPEATED_ON_WHEEL
from tests.upstream_tools import NO_ROCKSDB, ROOT
from tests.variants import once_each

MARKED = """
import pytest

def test_short(): pass
@pytest.mark.all
def test_long(): pass
@pytest.mark.release
def test_further_seed(): pass
"""
THREAD = """
import threading

def test_a():
    thread = threading.Thread(target=lambda: 1 / 0)
    thread.start()
    thread.join()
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
TARGETS = [
    ".venv/bin/uv",
    ".venv/.installed-dev",
    ".venv/.installed-docs",
    ".venv/.collected",
    "peers",
    "check",
    "test",
    "docs",
    "newest",
    "compiled",
    "check-compiled",
    "test-all",
]


def run_pytest(directory, plugin, *options, **variables):
    start = f"import sys, pytest; sys.path.append({str(ROOT)!r}); sys.exit(pytest.main())"
    command = [sys.executable, "-c", start, "--disable-plugin-autoload", "-p", f"tests.plugins.{plugin}", *options]
    return subprocess.run(command, cwd=directory, env=os.environ | variables, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["-m", "not all"], {"short", "repeated"}),
        (["-m", "all or wheel"], {"long", "repeated"}),
        (["--release", "-m", "release"], {"further_seed"}),
    ],
    ids=["first pass", "second pass", "release check"],
)
def test_marks_select_the_tests_of_each_pass(tmp_path, options, expected):
    (tmp_path / "tests/e2e").mkdir(parents=True)
    (tmp_path / "tests/e2e/test_b.py").write_text("def test_repeated(): pass")
    (tmp_path / "test_a.py").write_text(MARKED)
    done = run_pytest(tmp_path, "selection", "--collect-only", "-q", *options)
    assert set(re.findall(r"::test_(\S+)", done.stdout)) == expected, done.stdout + done.stderr


def test_ci_runs_one_row_for_each_scenario_and_rotates_the_other_columns():
    rows = once_each(product(("old", "new"), "abcd"), scenario=lambda _, phase: phase)
    assert len(rows) == 8
    assert [row.values for row in rows if not row.marks] == [("old", "a"), ("old", "c"), ("new", "b"), ("new", "d")]


def test_paths_that_the_plugins_list_exist():
    assert [path for paths in (REPEATED_ON_WHEEL, *GROUPS) for path in paths if not (ROOT / path).exists()] == []


def test_exception_in_a_background_thread_fails_its_test(tmp_path):
    (tmp_path / "test_a.py").write_text(THREAD)
    done = run_pytest(
        tmp_path, "selection", "-c", ROOT / "pyproject.toml", "--rootdir=.", "--confcutdir=.", "test_a.py"
    )
    assert done.returncode == 1 and "ZeroDivisionError" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("required", "status", "summary"), [("1", 1, "= 2 failed, 1 skipped, 3 errors"), ("", 0, "= 5 skipped, 1 xfailed")]
)
def test_unlisted_skips_fail_only_if_all_tools_are_required(tmp_path, required, status, summary):
    (tmp_path / "test_a.py").write_text(SKIPS)
    (tmp_path / "test_b.py").write_text("import pytest\npytest.importorskip('not_installed')")
    done = run_pytest(tmp_path, "skips", "--continue-on-collection-errors", PYETCD_REQUIRE_TOOLS=required)
    assert done.returncode == status and summary in done.stdout, done.stdout + done.stderr


def run_ci(directory, *options, failing=""):
    """Run a copy of .ci/run with stand-ins for its programs. Return the result and the targets that it made."""
    script = shutil.copytree(ROOT / ".ci", directory / ".ci") / "run"
    programs = {"make": f'echo "$1" >>targets; [ "$1" != "{failing}" ]', "go": "", "apt-get": "", "sudo": ""}
    for name, code in programs.items():
        (directory / name).write_text(f"#!/bin/sh\n{code}\n")
        (directory / name).chmod(0o755)
    environment = {"PATH": f"{directory}{os.pathsep}{os.environ['PATH']}"}
    done = subprocess.run(["bash", script, *options], env=environment, capture_output=True, text=True)
    return done, (directory / "targets").read_text().split()


def test_successful_ci_run_makes_each_target_once_and_prints_the_durations(tmp_path):
    done, targets = run_ci(tmp_path)
    assert done.returncode == 0, done.stderr
    assert sorted(targets) == sorted(TARGETS)
    assert [each for each in targets if each in ("check", "docs", "test")] == ["check", "docs", "test"]
    assert len(re.findall(r"^ *\d+:\d\d  passed ", done.stdout, re.MULTILINE)) == len(TARGETS) + 1


@pytest.mark.parametrize("target", TARGETS)
def test_failed_stage_fails_ci_and_is_not_retried(tmp_path, target):
    done, targets = run_ci(tmp_path, failing=target)
    assert done.returncode != 0 and done.stdout.count("FAILED") == 2  # The stage and the total have failed.
    assert targets.count(target) == 1


def test_ci_with_keep_going_runs_every_stage_and_still_fails(tmp_path):
    done, targets = run_ci(tmp_path, "--keep-going", failing="check")
    assert done.returncode != 0 and sorted(targets) == sorted(TARGETS)
