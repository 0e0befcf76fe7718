"""The plugins in tests/plugins stop hanging tests and report leaks.  The tests run them on a small faulty suite."""

import subprocess
import sys
from xml.etree import ElementTree

import psutil
import pytest

from tests.upstream_tools import ROOT

pytestmark = pytest.mark.all

PREAMBLE = """
import os, pathlib, subprocess, threading, pytest

def child():
    process = subprocess.Popen(["sleep", "3600"])
    with open("pids", "a") as file:
        print(process.pid, file=file)
    return process
"""
MODULES = {
    "clean": "def test():\n    with child() as process, open(os.devnull):\n        process.kill()",
    "descriptor": "def test():\n    os.open(os.devnull, os.O_RDONLY)",
    "thread": "def test():\n    threading.Thread(target=threading.Event().wait, name='forgotten', daemon=True).start()",
    "process": "def test():\n    child()",
    "failure_in_with": "def test():\n    with child():\n        assert 1 == 2",
    "failure": "def test():\n    child()\n    assert 1 == 2",
    "hang": "@pytest.mark.timeout(0.2, func_only=True)\ndef test():\n    try:\n        threading.Event().wait()\n"
    "    finally:\n        threading.Event().wait()",
}


def run_pytest(directory, *arguments):
    start = f"import sys, pytest; sys.path.append({str(ROOT)!r}); sys.exit(pytest.main())"
    options = ["--disable-plugin-autoload", "-p", "tests.plugins.leaks", "-o", "leak_timeout=0"]
    return subprocess.run([sys.executable, "-c", start, *options, *arguments], cwd=directory, capture_output=True)


@pytest.fixture(scope="module")
def suite(tmp_path_factory):
    directory = tmp_path_factory.mktemp("suite")
    for name, code in MODULES.items():
        (directory / f"test_{name}.py").write_text(f"{PREAMBLE}\n{code}\n")
    done = run_pytest(directory, "-p", "timeout", "-p", "tests.plugins.hangs", "--timeout=200", "--junitxml=report.xml")
    assert done.returncode == pytest.ExitCode.TESTS_FAILED, done.stdout + done.stderr
    return directory


def problems(suite, module):
    cases = ElementTree.parse(suite / "report.xml").findall(f".//testcase[@classname='test_{module}']")
    assert cases
    return [problem.get("message") for case in cases for problem in case]


def test_leak_check_passes_for_a_module_that_closes_all_resources(suite):
    assert problems(suite, "clean") == []


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        pytest.param("descriptor", "/dev/null", marks=pytest.mark.skipif(not psutil.LINUX, reason="needs Linux")),
        ("thread", "thread forgotten"),
        ("process", "sleep 3600"),
        ("failure_in_with", "assert 1 == 2"),
        ("failure", "assert 1 == 2"),
        ("hang", "Timeout"),
    ],
)
def test_pytest_plugins_report_exactly_one_problem_for_each_failure_or_hang_or_leak(suite, module, expected):
    (problem,) = problems(suite, module)
    assert expected in problem


def test_no_child_process_outlives_the_suite(suite):
    pids = [int(line) for line in (suite / "pids").read_text().split()]
    assert len(pids) == 4
    assert not [pid for pid in pids if psutil.pid_exists(pid)]


def test_leak_check_ignores_open_files_of_a_test_that_was_skipped_partway_through(tmp_path):
    """The --offline option causes the skip."""
    code = "def test():\n    descriptor = os.open(os.devnull, os.O_RDONLY)\n    child()\n    os.close(descriptor)"
    (tmp_path / "test_interrupted.py").write_text(f"{PREAMBLE}\n{code}\n")
    done = run_pytest(tmp_path, "-p", "tests.plugins.offline", "--offline")
    assert done.returncode == pytest.ExitCode.OK and b"1 skipped" in done.stdout, done.stdout + done.stderr


SELECTION = """
import pytest

@pytest.mark.all
def test_long():
    pass

@pytest.mark.main_use("etcdctl")
def test_scenario():
    pytest.skip("it is missing")
"""


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["."], "The main use 'etcdctl' was not tested, because it is missing.\n1 skipped"),
        (["test_file.py"], "\n1 passed, 1 skipped"),
        (["test_file.py::test_long"], "\n1 passed"),
        (["-k", "long"], "use `make test-all`"),
    ],
)
def test_short_run_includes_named_files_and_says_what_it_left_out(tmp_path, arguments, expected):
    (tmp_path / "test_file.py").write_text(SELECTION)
    plugins = ["-p", "tests.plugins.selection", "-p", "xdist", "-n1"]
    assert expected in run_pytest(tmp_path, *plugins, "-q", "-m", "not all or named", *arguments).stdout.decode()
