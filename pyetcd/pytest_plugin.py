"""The pytest fixtures (docs/guides/testing/pytest.md). The server is not imported until a test uses a fixture."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from pyetcd.testing import Etcd, EtcdCluster, EtcdProcess

RELEASE = "3.7"


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("etcd")
    group.addoption(
        "--etcd-endpoint",
        metavar="URL",
        help="URL of an existing server for the etcd fixture to use. Each test gets its own key prefix (default: "
        "start a new server for each test).",
    )
    group.addoption(
        "--etcd-release",
        metavar="3.5,3.6,3.7",
        help="Comma-separated list of etcd versions to emulate. Tests that use an etcd fixture run once per version "
        "(default: "
        f"{RELEASE}).",
    )
    group.addoption(
        "--etcd-command",
        metavar="COMMAND",
        help="Command that the etcd_process fixture runs, such as the path of an etcd binary (default: pyetcd).",
    )


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    releases = metafunc.config.getoption("--etcd-release")
    if releases and "etcd_release" in metafunc.fixturenames:
        metafunc.parametrize("etcd_release", releases.split(","), scope="session")


@pytest.fixture(scope="session")
def etcd_release() -> str:
    """The etcd version that the test servers emulate. Set it with ``--etcd-release``, or override this fixture."""
    return RELEASE


@pytest.fixture
def _reachable() -> Iterator[None]:
    """Exempt 127.0.0.1 from any proxy in the environment, so that every client in the test can reach the server."""
    from pyetcd.launch.proxies import exceptions

    with pytest.MonkeyPatch.context() as changed:
        for name, value in exceptions(os.environ).items():
            changed.setenv(name, value)
        yield


@pytest.fixture
def etcd_factory(_reachable: None, etcd_release: str, request: pytest.FixtureRequest) -> Iterator[Callable[..., Etcd]]:
    """A function that starts any number of servers, which are stopped after the test.

    The function accepts the arguments of ``pyetcd.testing.Etcd`` and returns the running server. Its additional
    ``load`` argument names a seed file, as in ``etcd_factory(tls=True, load="seed.yaml")``. With ``--etcd-endpoint``,
    the test is skipped.
    """
    _skip_with_existing_server(request)
    from pyetcd.testing import Etcd

    with ExitStack() as started:

        def make(*arguments: Any, load: str = "", **options: Any) -> Etcd:
            etcd = started.enter_context(Etcd(*arguments, **{"release": etcd_release, **options}))
            if load:
                etcd.load(load)
            return etcd

        yield make


@pytest.fixture
def etcd(_reachable: None, etcd_release: str, request: pytest.FixtureRequest) -> Iterator[Etcd]:
    """A new in-memory server (``pyetcd.testing.Etcd``) for each test.

    With ``--etcd-endpoint``, the fixture uses that server instead and gives each test its own key prefix.
    """
    if url := request.config.getoption("--etcd-endpoint"):
        yield from _existing(url)
        return
    from pyetcd.testing import Etcd

    with Etcd(release=etcd_release) as etcd:
        yield etcd


def _skip_with_existing_server(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--etcd-endpoint"):
        pytest.skip("this test starts its own server, so it cannot run with --etcd-endpoint")


def _existing(url: str) -> Iterator[Any]:
    from pyetcd.testing.existing import ExistingEtcd

    with ExistingEtcd(
        url,
        lambda name: pytest.skip(
            f"cannot run with --etcd-endpoint: etcd.{name} needs an etcd of the test's own, not a shared server"
        ),
    ) as etcd:
        yield etcd


@pytest.fixture
def etcd_cluster(_reachable: None, etcd_release: str, request: pytest.FixtureRequest) -> Iterator[EtcdCluster]:
    """A new three-member cluster (``pyetcd.testing.EtcdCluster``). With ``--etcd-endpoint``, the test is skipped."""
    _skip_with_existing_server(request)
    from pyetcd.testing import EtcdCluster

    with EtcdCluster(release=etcd_release) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def _process(etcd_release: str, request: pytest.FixtureRequest) -> Iterator[EtcdProcess]:
    from pyetcd.launch.etcd_process import PYETCD, EtcdProcess

    command = request.config.getoption("--etcd-command")
    with EtcdProcess(command) if command else EtcdProcess(PYETCD, flags=[f"--compat-release={etcd_release}"]) as etcd:
        yield etcd


@pytest.fixture
def etcd_process(_reachable: None, _process: EtcdProcess) -> EtcdProcess:
    """A server subprocess with its data on disk (``pyetcd.testing.EtcdProcess``), shared by all tests.

    Before each test, the fixture starts the process if it is not running and deletes all keys.
    """
    from pyetcd.client import Client

    if _process.process is None or _process.process.poll() is not None:
        _process.start()
    with Client(_process.endpoint) as client:
        client.delete_all("")
    return _process
