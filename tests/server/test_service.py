"""The lifecycle of EtcdService, and its timers and name lookups on one of Twisted's own reactors."""

import itertools
import os
import socket
import subprocess
import sys
import threading
import time

import pytest
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.selectreactor import SelectReactor

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.errors import Stopped
from pyetcd.launch.ports import free_port
from pyetcd.operations.config.raw_flag_values import FatalExit
from pyetcd.service import EtcdService
from pyetcd.storage.data_directory import lock_directory
from pyetcd.transport.net import host_application_reactor
from pyetcd.transport.net.host_application_reactor import ApplicationReactor
from tests.transport.net.on_reactor import run
from tests.upstream_tools import ROOT, require_raft_extension


def flags(directory, *more, peers=0):
    client, peer, *others = (f"http://127.0.0.1:{free_port()}" for _ in range(2 + peers))
    return [
        *(f"--data-dir={directory / 'data'}", f"--log-outputs={directory / 'log'}", "--unsafe-no-fsync"),
        *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
        "--initial-cluster=" + ",".join([f"default={peer}", *(f"m{n}={url}" for n, url in enumerate(others))]),
        *more,
    ]


def assert_unlocked(directory):
    os.close(lock_directory(str(directory / "data")))


def test_service_can_restart_immediately_after_it_stops(tmp_path):
    """Stopping waits until the data directory is unlocked."""

    async def scene(reactor):
        service = EtcdService(flags(tmp_path), reactor)
        for _ in range(2):
            service.startService()
            assert await service.started == await service.started
            first = service.stopService()
            await service.stopService()
            assert first.called
            assert_unlocked(tmp_path)

    run(scene)


def test_waiting_for_startup_fails_if_the_service_is_stopped_before_it_has_a_quorum(tmp_path):
    require_raft_extension()

    async def scene(reactor):
        service = EtcdService(flags(tmp_path, peers=2), reactor)
        started = service.started
        service.startService()
        await service.stopService()
        with pytest.raises(Stopped):
            await started

    run(scene)
    assert_unlocked(tmp_path)


def test_waiting_for_startup_fails_with_an_explanation_if_the_configuration_is_invalid(tmp_path):
    async def scene(reactor):
        service = EtcdService(flags(tmp_path, "--heartbeat-interval=1000"), reactor)
        with pytest.raises(FatalExit):
            service.startService()
        with pytest.raises(FatalExit) as raised:
            await service.started
        assert "heartbeat-interval" in raised.value.reason

    run(scene)


def test_data_directory_is_unlocked_before_a_startup_failure_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.server.server.Server.serve", lambda _: 1 / 0)

    async def scene(reactor):
        service = EtcdService(flags(tmp_path), reactor)
        service.startService()
        with pytest.raises(ZeroDivisionError):
            await service.started
        assert not service.running
        assert_unlocked(tmp_path)

    run(scene)


@pytest.mark.all
@pytest.mark.parametrize("mode", [[], ["--nodaemon"]], ids=["daemon", "foreground"])
def test_twistd_prints_the_configuration_error_and_exits_with_status_1(tmp_path, mode):
    twistd = [sys.executable, "-P", "-c", "from twisted.scripts.twistd import run; run()", *mode, "pyetcd"]
    done = subprocess.run(
        [*twistd, *flags(tmp_path, "--heartbeat-interval=1000")],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 1 and "--election-timeout" in done.stderr and "Traceback" not in done.stderr


@pytest.fixture
def on_select_reactor(monkeypatch):
    """Return a function that runs a coroutine on a SelectReactor."""
    monkeypatch.setattr(host_application_reactor, "IDLE_SECONDS", 0.0)
    reactor, results = SelectReactor(), []
    reactor._registerAsIOThread = False

    def run_scene(scene, wall_clock=time.time):
        reactor.seconds = wall_clock

        def begin():
            done = Deferred.fromCoroutine(scene(ApplicationReactor(reactor)))
            done.addErrback(results.append).addBoth(lambda _: reactor.crash())

        reactor.callWhenRunning(begin)
        reactor.run(installSignalHandlers=False)
        for failure in results:
            failure.raiseException()

    yield run_scene
    for thread in threading.enumerate():
        if thread.name == "pyetcd-timers":
            thread.join()
    reactor.disconnectAll()
    if reactor.threadpool is not None:
        reactor.threadpool.stop()
    reactor.waker.connectionLost(None)


def test_timers_run_in_order_while_the_wall_clock_goes_back(on_select_reactor):
    async def scene(reactor):
        order, done = [], [Deferred() for _ in range(3)]
        reactor.soon(done[2].callback, "soon")  # This call comes first, so that a pause cannot let a timer overtake it.
        reactor.callLater(0, order.append, "canceled").cancel()
        reactor.callLater(3600, done[0].callback, "rescheduled").reset(0.01)
        reactor.callLater(0.02, done[1].callback, "later")
        await gatherResults([each.addCallback(order.append) for each in done])
        assert order == ["soon", "rescheduled", "later"]

    on_select_reactor(scene, wall_clock=itertools.count(time.time(), -3600).__next__)


def test_peer_is_reachable_when_its_host_name_resolves_to_an_ipv6_address(on_select_reactor, monkeypatch):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6 loopback address")
    lookup = socket.getaddrinfo

    def six_only(host, *arguments):
        return lookup("::1" if host == "six" else host, *arguments)

    monkeypatch.setattr(socket, "getaddrinfo", six_only)

    async def scene(reactor):
        port = reactor.listenTCP(0, Factory.forProtocol(Protocol), interface="::1")
        connected = await Dialer(reactor, 60).connect(f"http://six:{port.getHost().port}", Protocol())
        assert connected.transport.getPeer().host == "::1"

    on_select_reactor(scene)


def test_service_warns_if_its_quota_exceeds_the_memory_limit(tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.service.cgroup_memory_limit", lambda: 1 << 29)

    async def scene(reactor):
        service = EtcdService(flags(tmp_path), reactor)
        service.startService()
        await service.started
        await service.stopService()

    run(scene)
    assert '"memory-limit":"537 MB"' in (tmp_path / "log").read_text()
