"""Faults that stop or kill a member's process, or that affect its disk."""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress

import grpc

from ..sandbox.disk import PowerLossDisk
from ..sandbox.node import Node
from .target_member import FaultTarget, paused, send_in_background

MEGABYTES = 10  # more data than is written between two database checkpoints


def none(target: FaultTarget) -> None:
    target.wait(1, 2)


def kill(target: FaultTarget) -> None:
    target.node.kill()
    if target.others:
        target.wait(0, 3)
    _restart_member(target)


def restart(target: FaultTarget) -> None:
    """Stop a member with SIGTERM, as for maintenance, and start it again."""
    target.node.stop()
    _restart_member(target)


def _restart_member(target: FaultTarget) -> None:
    """Start the target member again. Wait for it to become ready only if the cluster has no other members."""
    if target.others:
        # Do not wait, so that the next fault can occur during the member's startup.
        target.node.launch()
    else:
        target.start(target.node)


def kill_all(target: FaultTarget) -> None:
    for node in target.cluster.nodes:
        node.kill()
    target.start(*target.cluster.nodes)


def power_cut(target: FaultTarget) -> None:
    """Simulate a power loss by killing one member or all members and discarding their unsynced data.

    In about half of the injections, the fault first slows down the target member's disk and sends a put to that member.
    The power loss then occurs immediately after the member has acknowledged the put.
    """
    nodes = target.random.choice([[target.node], target.cluster.nodes])
    if target.random.random() < 0.5:
        _cut_power(target, nodes)
    else:
        with target.workload.suspended():
            _disk(target.node).congest()
            _cut_power(target, nodes, target.node.put(b"ballast", bytes(100_000)))


def _cut_power(target: FaultTarget, nodes: list[Node], acked_revision: int = 0) -> None:
    for node in nodes:
        node.signal(signal.SIGKILL)
        _disk(node).cut_power()
    for node in nodes:
        node.kill()
        _disk(node).remount()
    target.start(*nodes, acked_revision=acked_revision)


def _disk(node: Node) -> PowerLossDisk:
    assert isinstance(node.sandbox.disk, PowerLossDisk)
    return node.sandbox.disk


def pause(target: FaultTarget) -> None:
    with paused(target.node):
        target.wait(0.2, 5)


def defragment(target: FaultTarget) -> None:
    target.node.defragment()


def kill_in_defragmentation(target: FaultTarget) -> None:
    """Kill the target member during or just after a defragmentation, and then restart the member.

    The function starts the defragmentation, and waits until it ends or the file names in the data directory change.
    The member is killed up to 0.1 seconds later.
    """
    before, work = _files(target.node), send_in_background(target.node.defragment)
    while work.is_alive() and _files(target.node) == before:
        time.sleep(0.001)
    target.wait(0.0, target.random.choice([0.0, 0.1]))
    target.crash_and_restart()
    work.join()


def _files(node: Node) -> set[str]:
    return {name for _, _, names in os.walk(node.data_dir) for name in names}


def fill_disk(target: FaultTarget) -> None:
    """Fill the target member's disk, send large puts, and then free the space.

    If the full disk makes the member exit, the test restarts the member and does not report a failure.
    """
    assert target.node.sandbox.disk is not None
    through = (target.others or [target.node])[0]
    with target.node.sandbox.disk.full(), suppress(grpc.RpcError):
        for _ in range(MEGABYTES):
            through.put(b"ballast", bytes(1_000_000))
    target.cluster.wait_for_all()
