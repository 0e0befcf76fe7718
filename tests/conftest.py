"""Options and profiles shared by all tests."""

from __future__ import annotations

import gc
import os
import signal
from collections.abc import Generator
from zlib import crc32

import pytest

from pyetcd.launch.proxies import exceptions
from tests import fast_start
from tests.examples import load_profiles
from tests.servers import GO_GC_ENVIRONMENT

PLUGINS = ("cleanup", "cpu_time", "file_groups", "hangs", "leaks", "offline", "selection", "skips")
pytest_plugins = [f"tests.plugins.{name}" for name in PLUGINS]

load_profiles()
os.environ.update(exceptions(os.environ))  # Test servers run on localhost, so they must bypass any proxy.
os.environ.update(GO_GC_ENVIRONMENT)

# A shell starts background jobs with SIGINT ignored, and children inherit that. Test servers must receive SIGINT.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
# nohup ignores SIGHUP in the same way. Unlike an ignored signal, a handler is not inherited.
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


START_WITHIN = {
    0.0: ("migrate/switch/test_steps", "migrate/test_lifecycle"),
    0.3: ("conformance/", "testing/control_plane/", "backup/partial_recovery/", "storage/test_traced_power_loss"),
    0.5: ("migrate/", "clusters/", "compat/", "histories/", "simulation/", "upgrades/", "repository/test_installed"),
    0.7: ("api/", "backup/", "client/", "docs/", "e2e/", "server/", "testing/", "transport/"),
}
"""The fraction of the run within which the files with these prefixes start, so that only short tests remain last."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rewrite", action="store_true", help="Record new expected output for data-driven scripts.")


@pytest.hookimpl(wrapper=True, optionalhook=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> Generator[None, int, int]:
    """Use three workers per CPU, because server tests mostly wait for elections, leases and the disk.

    The long tests wait even more, so a run that includes them uses four.
    """
    processors = yield
    if config.getoption("--offline"):
        return processors
    return processors * (3 if config.getoption("markexpr").startswith("not all") else 4)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Interleave the files in a fixed order, so that CPU-bound tests run while other tests wait."""
    from tests.plugins.file_groups import group_of  # pytest must be the first to import a plugin.

    if not config.getoption("--random-order"):
        items.sort(key=lambda item: sort_key(group_of(item.nodeid).removeprefix("tests/")))


def sort_key(file: str) -> float:
    fractions = (fraction for fraction, prefixes in START_WITHIN.items() if file.startswith(prefixes))
    return crc32(file.encode()) * next(fractions, 1)


def pytest_collection_finish(session: pytest.Session) -> None:
    if not session.config.getoption("--offline") and not session.config.getoption("--collect-only"):
        fast_start.install()
    gc.freeze()  # The garbage collector need not scan the tests and their modules again.


@pytest.fixture
def rewrite(request: pytest.FixtureRequest) -> bool:
    """Return whether data-driven scripts record their output instead of comparing it."""
    return bool(request.config.getoption("--rewrite"))
