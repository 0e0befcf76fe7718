"""The ``--finished-tests`` option, with which CI's second pass omits the tests that it would only repeat.

A test is finished if it passed without using the server that PYETCD_UNDER_TEST selects. The plugin observes that use
while the test runs, so tests need no marker. Every test that is not listed as finished runs in the next pass.
"""

import subprocess
from functools import wraps
from pathlib import Path

import pytest

from tests import servers

INDEPENDENT = ("uses_server_under_test", False)
"""The report property with which a worker tells the main process that a test need not run again."""


def pytest_addoption(parser):
    parser.addoption(
        "--finished-tests",
        type=Path,
        metavar="FILE",
        help="Deselect the tests in FILE. After a successful run, add those that did not use the server under test.",
    )


def pytest_configure(config):
    if path := config.getoption("--finished-tests"):
        config.pluginmanager.register(ServerUsage())
        config.pluginmanager.register(FinishedTests(path.absolute()))


class ServerUsage:
    """Detects whether a test or one of its fixtures asks for the server's command or starts that command."""

    def __init__(self):
        self._is_used = False
        self._fixtures = set()
        """The active fixtures that used the server during their setup, which may have been for an earlier test."""
        program, start_process = servers.command_under_test()[0], subprocess.Popen.__init__
        get_fixture = pytest.FixtureRequest.getfixturevalue

        @wraps(start_process)
        def start_and_observe(process, args, *arguments, **options):
            # A module can ask for the command when it is imported, and a helper program asks in another process.
            words = [str(word) for word in (args if isinstance(args, list | tuple) else [args])]
            is_helper = "-m" in words and any(word.startswith("tests.") for word in words)
            if is_helper or any(program in word for word in words):
                self._note_use()
            start_process(process, args, *arguments, **options)

        @wraps(get_fixture)
        def get_and_observe(request, argname):
            # pytest resolves arguments with this method too, and calls no hook for a cached fixture.
            value = get_fixture(request, argname)
            if any(each.argname == argname for each in self._fixtures):
                self._note_use()
            return value

        pytest.FixtureRequest.getfixturevalue = get_and_observe
        subprocess.Popen.__init__ = start_and_observe
        servers.command_observers.append(self._note_use)

    def _note_use(self):
        self._is_used = True

    def pytest_runtest_logstart(self):
        self._is_used = False

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        was_used, self._is_used = self._is_used, False
        try:
            return (yield)
        finally:
            if self._is_used:
                self._fixtures.add(fixturedef)
            self._is_used |= was_used

    def pytest_fixture_post_finalizer(self, fixturedef):
        self._fixtures.discard(fixturedef)

    @pytest.fixture(autouse=True)
    def _report_server_usage(self, request):
        yield
        if not self._is_used:
            request.node.user_properties.append(INDEPENDENT)


class FinishedTests:
    """Reads and extends the file, which has one test ID per line."""

    def __init__(self, path):
        self._path = path
        self._finished = set(path.read_text().splitlines()) if path.exists() else set()
        self._passed = set()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items):
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in self._finished])
        items[:] = [item for item in items if item.nodeid not in self._finished]

    def pytest_runtest_logreport(self, report):
        if report.when == "call" and report.passed:
            self._passed.add(report.nodeid)
        elif report.nodeid in self._passed and INDEPENDENT in report.user_properties:
            self._finished.add(report.nodeid)

    def pytest_sessionfinish(self, session, exitstatus):
        if exitstatus == pytest.ExitCode.OK and not hasattr(session.config, "workerinput"):
            self._path.write_text("".join(f"{test}\n" for test in sorted(self._finished)))
