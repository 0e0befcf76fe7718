"""A pytest plugin that stops tests that would hang despite pytest-timeout.

pytest-timeout interrupts a test once, and stops its timer when the test fails.  Cleanup code that waits for a child
process could therefore still block forever.
"""

import faulthandler
import os
import signal
import subprocess
import sys
from contextlib import suppress
from functools import wraps

import psutil
import pytest

LONG_TIMEOUT = 1800
"""Seconds for a test that is marked ``all``.  Some of those tests compile programs."""
CLEANUP_SECONDS = 60
"""After a timeout, cleanup code that is still blocked is interrupted again at this interval."""
TEST_OUTCOMES = (AssertionError, pytest.fail.Exception, pytest.skip.Exception)

SETTINGS = pytest.StashKey()
STDERR = pytest.StashKey()
HAS_FAILED = pytest.StashKey()

_started = set()
"""The child processes that the current test and its fixtures have started."""
_shared_fixtures = set()
"""The names of the project's fixtures that outlive a test."""


def pytest_configure(config):
    config.stash[STDERR] = os.dup(sys.__stderr__.fileno())  # Descriptor 2 is captured while a test runs.
    config.add_cleanup(lambda: os.close(config.stash[STDERR]))
    start_process, wait_for_process = subprocess.Popen.__init__, subprocess.Popen.__exit__

    @wraps(start_process)
    def start_and_remember(process, *arguments, **options):
        start_process(process, *arguments, **options)
        _started.add(process)

    def kill_on_failure(process, kind, error, traceback):
        """Kill the process if a test fails inside ``with Popen(...)``, which would otherwise wait for the process."""
        if isinstance(error, TEST_OUTCOMES):
            process.kill()
        return wait_for_process(process, kind, error, traceback)

    subprocess.Popen.__init__, subprocess.Popen.__exit__ = start_and_remember, kill_on_failure


def pytest_itemcollected(item):
    if item.get_closest_marker("all") and not item.get_closest_marker("timeout"):
        item.add_marker(pytest.mark.timeout(LONG_TIMEOUT))


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(item, settings):
    """Repeat the interruption.  If the test is blocked where no signal reaches it, dump the stacks and exit."""
    result = yield
    item.stash[SETTINGS] = settings
    if signal.getitimer(signal.ITIMER_REAL)[0]:
        signal.setitimer(signal.ITIMER_REAL, settings.timeout, min(settings.timeout, CLEANUP_SECONDS))
    if not item.config.getoption("usepdb"):
        limit = settings.timeout + 5 * CLEANUP_SECONDS
        faulthandler.dump_traceback_later(limit, exit=True, file=item.config.stash[STDERR])
    return result


@pytest.hookimpl(wrapper=True)
def pytest_timeout_cancel_timer():
    faulthandler.cancel_dump_traceback_later()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_exception_interact(node, call):
    """Restart the timer after a failure, so that the teardown of the fixtures has a time limit too."""
    result = yield
    node.stash[HAS_FAILED] = True
    if SETTINGS in node.stash and call.when != "teardown":
        node.config.hook.pytest_timeout_set_timer(item=node, settings=node.stash[SETTINGS])
    return result


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef):
    is_infrastructure = fixturedef.func.__module__.startswith(("_pytest.", "tests.plugins."))
    if not is_infrastructure and fixturedef.scope != "function":
        _shared_fixtures.add(fixturedef.argname)


@pytest.fixture(autouse=True)
def _kill_children_after_failure(request):
    """Kill the processes of a failed test that are still running after its other fixtures were torn down.

    A test with a shared fixture may have restarted that fixture's server, which later tests still need.  The leak check
    kills the processes of such a test at the end of the module.
    """
    _started.clear()
    yield
    if HAS_FAILED in request.node.stash and _shared_fixtures.isdisjoint(request.fixturenames):
        for process in [process for process in _started if process.poll() is None]:
            with suppress(psutil.Error):
                for descendant in psutil.Process(process.pid).children(recursive=True):
                    descendant.kill()
            process.kill()
            process.wait()
    _started.clear()
