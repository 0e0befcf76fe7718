"""A pytest plugin that fails a test module that leaves file descriptors, threads or child processes behind.

A worker runs hundreds of modules, so whatever one module leaks affects every later test.  Leaked child processes are
killed.  Descriptors are checked only on Linux.
"""

import gc
import os
import threading
import time
from contextlib import suppress

import psutil
import pytest
from twisted.internet import tcp

from pyetcd.launch.ports import BLOCK, BLOCKS, free_port
from pyetcd.launch.temporary_process import WATCHDOG
from pyetcd.transport.net.reactor.reactor import new_loop
from tests.plugins import file_groups

GRPC_POLLERS = ("anon_inode:[eventpoll]", "anon_inode:[eventfd]")
"""gRPC opens these descriptors for the whole process.  A leaked channel or event loop also holds a socket."""

_expected = set()
"""Resources that are meant to outlive the test that created them."""
_before_group = []
"""The resources at the start of the current group of files, which is checked as a whole."""


def pytest_addoption(parser):
    parser.addini("leak_timeout", "seconds that a resource may take to close after its module", "float", default=30.0)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish():
    """Open what is meant to stay open until the process exits."""
    new_loop().close()  # libuv keeps a pipe for signals.
    tcp._reservedFD.reserve()  # Twisted keeps a spare descriptor.
    WATCHDOG.start()  # The launcher keeps a pipe to its watchdog.
    for _ in range(BLOCK * BLOCKS):
        free_port()  # A socket guards each block of ports.


def _descriptors():
    """Return the open descriptors.  The inode distinguishes a file from a later file with the same number."""
    found = {}
    for number in map(int, os.listdir("/dev/fd") if psutil.LINUX else ()):
        with suppress(OSError):  # The descriptor of the listing itself is closed by now.
            inode = os.fstat(number).st_ino
            target = os.readlink(f"/dev/fd/{number}")
            if target not in GRPC_POLLERS:
                found["descriptor", number, inode] = f"descriptor {number} {target}"
    return found


def _children():
    found = {}
    for child in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            if child.status() != psutil.STATUS_ZOMBIE:
                found[child] = f"process {child.pid} {' '.join(child.cmdline())}"
    return found


def _resources():
    """Return a description of each descriptor, thread and child process, by a key that identifies the resource."""
    threads = {thread: f"thread {thread.name}" for thread in threading.enumerate()}
    return _descriptors() | threads | _children()


def _new_since(before):
    return {key: text for key, text in _resources().items() if key not in before and key not in _expected}


def _kill(resources):
    for resource in resources:
        if isinstance(resource, psutil.Process):
            with suppress(psutil.Error):
                resource.kill()
                resource.wait(10)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef):
    """Exempt the resources of fixtures that outlive a module."""
    if fixturedef.scope not in ("session", "package"):
        return (yield)
    before = _resources()
    try:
        return (yield)
    finally:
        _expected.update(_new_since(before))


@pytest.fixture(scope="module", autouse=True)
def _check_for_leaks(request):
    if request.config.getoption("--offline", False):  # This option interrupts tests before they can clean up.
        yield
        return
    if not _before_group:
        _before_group.append(_resources())
    yield
    if not file_groups.end_module(request.config):
        return
    before = _before_group.pop()
    deadline = time.monotonic() + request.config.getini("leak_timeout")
    while (leaked := _new_since(before)) and time.monotonic() < deadline:
        gc.collect()
        time.sleep(0.02)  # Threads and connections need a short time to shut down.
    if leaked:
        _kill(leaked)
        lines = "".join(f"\n  {text}" for text in sorted(leaked.values()))
        pytest.fail(f"{request.node.nodeid} did not close everything that it opened:{lines}", pytrace=False)
