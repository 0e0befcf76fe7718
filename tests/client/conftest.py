"""Servers that the client is tried on: every release it promises to work with, and ours."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Hashable, Iterator
from inspect import CORO_CREATED, getcoroutinestate
from pathlib import Path
from typing import TypeVar

import pytest

from pyetcd.client import Client
from pyetcd.launch.etcd_process import EtcdProcess
from tests.servers import our_command
from tests.upstream_tools import FOLDER, need

A = TypeVar("A")
KINDS = (
    "pyetcd",
    "etcd",
    *(pytest.param(earlier, marks=pytest.mark.all) for earlier in ("etcd-3.6", "etcd-3.5", "etcd-3.4")),
)


def command_of(kind: str) -> tuple[str, ...]:
    """Return the program's command; the test is skipped where it is not built."""
    if kind == "etcd-3.4" and not (FOLDER / kind).exists():  # no Go module, so nothing here builds it
        pytest.skip("put etcd of Debian's package etcd-server into .peers/bin/etcd-3.4")
    return our_command() if kind == "pyetcd" else (str(need(kind)),)


@pytest.fixture(scope="package", params=KINDS)
def etcd(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """Return a running server of each kind; its keys are shared by all tests."""
    with EtcdProcess(command_of(request.param), tmp_path_factory.mktemp("etcd")) as server:
        yield server


@pytest.fixture
def own_etcd(tmp_path: Path) -> Iterator[EtcdProcess]:
    """Return a server that the test may kill."""
    with EtcdProcess(our_command(), tmp_path) as server:
        yield server


@pytest.fixture
def client(etcd: EtcdProcess, request: pytest.FixtureRequest) -> Iterator[Client]:
    """Return a client with keys of its own."""
    with Client(etcd.endpoint, prefix=f"{request.node.name}/") as one:
        yield one


class Alone:
    """The parts of a transport without a network: one call at a time, and no chance."""

    async def share(self, key: Hashable, work: Callable[[], Coroutine[object, object, A]], seconds: float) -> A:
        return await work()

    def chance(self) -> float:
        return 0.5


class Unbegun:
    """Work in the background that a test begins itself, or never."""

    def __init__(self, work: Coroutine[object, object, None]) -> None:
        self._work = work

    def cancel(self) -> None:
        if getcoroutinestate(self._work) == CORO_CREATED:
            self._work.close()
