"""Faults of a member's process and disk."""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress

import grpc

from ..sandbox.disk import PoweredDisk
from ..sandbox.node import Node
from .target import FaultTarget, begin, paused

MEGABYTES = 10  # more data than is written between two database checkpoints


def none(victim: FaultTarget) -> None:
    victim.wait(1, 2)


def kill(victim: FaultTarget) -> None:
    victim.node.kill()
    if victim.others:
        victim.wait(0, 3)
    _return(victim)


def restart(victim: FaultTarget) -> None:
    """Send SIGTERM, as for maintenance."""
    victim.node.stop()
    _return(victim)


def _return(victim: FaultTarget) -> None:
    """Restart the member. In a cluster, do not wait for it, so that the next fault can occur during its startup."""
    if victim.others:
        victim.node.launch()
    else:
        victim.start(victim.node)


def kill_all(victim: FaultTarget) -> None:
    for node in victim.cluster.nodes:
        node.kill()
    victim.start(*victim.cluster.nodes)


def power_cut(victim: FaultTarget) -> None:
    """Kill one or all members and discard unsynced data, often just after a put to a busy disk is acknowledged."""
    nodes = victim.random.choice([[victim.node], victim.cluster.nodes])
    if victim.random.random() < 0.5:
        _cut_power(victim, nodes)
    else:
        with victim.crowd.silent():
            _disk(victim.node).congest()
            _cut_power(victim, nodes, victim.node.put(b"ballast", bytes(100_000)))


def _cut_power(victim: FaultTarget, nodes: list[Node], told: int = 0) -> None:
    for node in nodes:
        node.signal(signal.SIGKILL)
        _disk(node).cut_power()
    for node in nodes:
        node.kill()
        _disk(node).come_back()
    victim.start(*nodes, told=told)


def _disk(node: Node) -> PoweredDisk:
    assert isinstance(node.place.disk, PoweredDisk)
    return node.place.disk


def pause(victim: FaultTarget) -> None:
    with paused(victim.node):
        victim.wait(0.2, 5)


def defragment(victim: FaultTarget) -> None:
    victim.node.defragment()


def kill_in_defragmentation(victim: FaultTarget) -> None:
    """Kill the member as soon as the defragmentation changes its files, or shortly afterward."""
    before, work = _files(victim.node), begin(victim.node.defragment)
    while work.is_alive() and _files(victim.node) == before:
        time.sleep(0.001)
    victim.wait(0.0, victim.random.choice([0.0, 0.1]))
    victim.crash()
    work.join()


def _files(node: Node) -> set[str]:
    return {name for _, _, names in os.walk(node.data_dir) for name in names}


def fill_disk(victim: FaultTarget) -> None:
    """Fill the disk completely. If the member exits, now or later, it is restarted once there is space again."""
    assert victim.node.place.disk is not None
    through = (victim.others or [victim.node])[0]
    with victim.node.place.disk.full(), suppress(grpc.RpcError):
        for _ in range(MEGABYTES):
            through.put(b"ballast", bytes(1_000_000))
    victim.cluster.settle()
