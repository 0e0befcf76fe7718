"""A pytest plugin with two ways to close resources that have no fixture of their own."""

import os
from contextlib import ExitStack, suppress

import pytest

after_test = ExitStack()
"""Test helpers register their cleanup here, for example ``after_test.callback(proxy.close)``."""


@pytest.fixture(autouse=True)
def _run_cleanup():
    with after_test:
        yield


def close_below(directory, kept=()):
    """Close every descriptor, except those in ``kept``, that this process has open in ``directory``."""
    for number in os.listdir("/dev/fd"):
        with suppress(OSError):  # The descriptor of the listing itself is closed by now.
            if os.readlink(f"/dev/fd/{number}").startswith(str(directory)) and int(number) not in kept:
                os.close(int(number))


@pytest.fixture
def process_exit(tmp_path):
    """Close the files in ``tmp_path`` after the test, as the exit of a process would.

    Use this fixture for tests that simulate a crash, and for files that a server keeps open until it exits.
    RocksDB closes its own descriptors, so register a database with ``after_test`` instead.
    """
    yield
    after_test.close()
    close_below(f"{tmp_path}{os.sep}")
