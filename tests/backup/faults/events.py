"""The injected faults. Each function undoes its own fault, except that the bucket may stay unreliable."""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress

import grpc

from tests.backup.archiver import PATIENCE
from tests.backup.faults.environment import FaultEnvironment
from tests.backup.storage.bad_gateway import DOWN, FLAKY, GOOD


def _sleep_randomly(world: FaultEnvironment) -> None:
    time.sleep(world.random.uniform(0.5, 4))


def recorder_killed(world: FaultEnvironment) -> None:
    world.archiver.kill()
    world.archiver.launch()
    time.sleep(world.random.uniform(0, 2))  # kill the process a second time, during its startup
    world.archiver.kill()
    _start(world)


def _start(world: FaultEnvironment) -> None:
    world.gateway.faults = GOOD  # the process exits if it cannot read the archive at startup
    world.archiver.start()
    world.gateway.faults = FLAKY


def leader_killed(world: FaultEnvironment) -> None:
    world.source.switch_to_leader()
    leader = next(each for each in world.members if each.endpoint == world.source.endpoint)
    leader.kill()
    _sleep_randomly(world)
    leader.start()


def source_partitioned(world: FaultEnvironment) -> None:
    for proxy in world.proxies:
        proxy.cut()
    _sleep_randomly(world)
    for proxy in world.proxies:
        proxy.mend()


def redirected_to_other_cluster(world: FaultEnvironment) -> None:
    for proxy in world.proxies:
        proxy.lead(world.other.endpoint)
    _sleep_randomly(world)
    for proxy, member in zip(world.proxies, world.members, strict=True):
        proxy.lead(member.endpoint)


def compacted_while_down(world: FaultEnvironment) -> None:
    world.catch_up()
    known = world.archiver.last_revision()
    world.archiver.kill()
    world.load.write_more(20)
    revision = world.source.revision()
    with suppress(grpc.RpcError):
        world.load.compact(revision)
    _start(world)
    world.catch_up()
    world.may_be_lost.update(range(known + 1, max(revision, world.archiver.read().timeline.bases[-1].compacted)))


def second_recorder(world: FaultEnvironment) -> None:
    rival, world.gateway.faults = world.new_archiver(), GOOD
    rival.launch()
    assert rival.process.wait(PATIENCE) == 1 and "is locked by" in rival.log_text(), rival.log_text()


def bucket_unavailable(world: FaultEnvironment) -> None:
    world.gateway.faults = DOWN
    _sleep_randomly(world)
    _sleep_randomly(world)
    if world.random.random() < 0.5:
        recorder_killed(world)
    world.gateway.faults = FLAKY


def replaced_while_paused(world: FaultEnvironment) -> None:
    frozen, world.archiver = world.archiver, world.new_archiver()
    os.kill(frozen.pid, signal.SIGSTOP)
    time.sleep(3)  # wait for the paused process's delayed requests to arrive
    _start(world)
    os.kill(frozen.pid, signal.SIGCONT)
    assert frozen.process.wait(PATIENCE) == 1 and "has taken over the lock" in frozen.log_text(), frozen.log_text()


ANYWHERE = [
    recorder_killed,
    leader_killed,
    source_partitioned,
    redirected_to_other_cluster,
    compacted_while_down,
    second_recorder,
] * 2
OF_BUCKETS = [bucket_unavailable] * 4 + [replaced_while_paused]
