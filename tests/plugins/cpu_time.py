"""A pytest plugin that reports the CPU time of each test file. See CONTRIBUTING.md#continuous-integration.

A child process counts when it has been waited for. A shared server therefore counts for the last test that uses it.
"""

import os
from collections import Counter
from pathlib import Path

import pytest

PROPERTY = "cpu_seconds"
SHOWN_FILES = 15


def pytest_addoption(parser):
    parser.addoption(
        "--cpu-times",
        metavar="FILE",
        type=Path,
        help="Write the CPU time of each test file to FILE, and print the files that need the most.",
    )


def pytest_configure(config):
    if path := config.getoption("--cpu-times"):
        config.pluginmanager.register(Meter())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Report(path))


def cpu_seconds():
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class Meter:
    """Attaches each test's CPU time to its last report, which xdist and the JUnit file both receive."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logstart(self):
        self._start = cpu_seconds()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item, call):
        if call.when == "teardown":
            item.user_properties.append((PROPERTY, round(cpu_seconds() - self._start, 2)))


class Report:
    def __init__(self, path):
        self._path = path
        self._cpu, self._elapsed, self._tests = Counter(), Counter(), Counter()

    def pytest_runtest_logreport(self, report):
        file = report.nodeid.partition("::")[0]
        self._elapsed[file] += report.duration
        if report.when == "teardown":
            self._cpu[file] += dict(report.user_properties).get(PROPERTY, 0)
            self._tests[file] += 1

    def pytest_terminal_summary(self, terminalreporter):
        rows = [(cpu, self._elapsed[file], self._tests[file], file) for file, cpu in self._cpu.most_common()]
        total = (self._cpu.total(), self._elapsed.total(), self._tests.total(), "total")
        lines = [f"{'CPU (s)':>9} {'Elapsed (s)':>12} {'Tests':>6}  File"]
        lines += [f"{cpu:9.1f} {elapsed:12.1f} {tests:6}  {file}" for cpu, elapsed, tests, file in [total, *rows]]
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._path.write_text("\n".join(lines) + "\n")
        terminalreporter.section(f"CPU time per test file (all files: {self._path})")
        terminalreporter.line("\n".join(lines[: SHOWN_FILES + 2]))
