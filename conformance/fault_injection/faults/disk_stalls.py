"""Faults that stall a member's disk writes while the member's process keeps running."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from ..leases.checker import step_down_seconds
from ..leases.client_scenarios import LONG_TTL, RENEW_SECONDS
from ..sandbox.disk_stall import stalled_syncs
from ..sandbox.node import Node
from .target_member import FaultTarget, send_in_background

LARGE_VALUE = bytes(100_000)
ARRIVAL_SECONDS = 0.2
ELECTION_TIMEOUTS = 10
"""The longest wait for a new leader. A leader may keep sending heartbeats while its disk is stalled."""


def stall_disk(target: FaultTarget) -> None:
    with _stalled(target, target.node, large_write=target.random.random() < 0.5):
        target.wait(0.5, 7)


def stall_leader_disk(target: FaultTarget) -> None:
    """Stall the leader's disk for longer than a lease TTL, while a client holds a lock through another member.

    Two rules are checked. The stalled leader must not renew a lease that the new leader has revoked. When the disk
    recovers, the old leader must not revoke the lock's lease, which the client has kept renewing.
    """
    target.cluster.wait_for_all()
    leader, leases = target.cluster.leader(), target.workload.leases
    other, client = target.cluster.others(leader)[0], leases.client
    revoked, holder = leases.grant_with_key(other, 60), leases.grant_with_key(other, LONG_TTL)
    lock = f"stall-{holder:x}"
    client.lock_by_transaction(other, holder, lock)

    def hold(seconds: float, contender: int = 0) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            client.renew(other, holder)
            time.sleep(RENEW_SECONDS)
            if contender:
                client.lock_by_transaction(other, contender, lock)
                client.read(other, holder)

    with _stalled(target, leader, large_write=True):
        end = time.monotonic() + ELECTION_TIMEOUTS * target.cluster.election_seconds
        while client.revoke(other, revoked) is None and time.monotonic() < end:
            hold(RENEW_SECONDS)
        hold(step_down_seconds(target.cluster.election_seconds) + 1.5)
        contender = client.grant(other, 60)
        client.renew(leader, revoked)
        hold(RENEW_SECONDS)
    hold(2.0, contender)
    for lease in filter(None, (holder, contender)):
        client.revoke(other, lease)


@contextmanager
def _stalled(target: FaultTarget, node: Node, *, large_write: bool) -> Iterator[None]:
    """Stall the disk of ``node`` for the duration of the ``with`` block.

    If ``large_write`` is true, the function sends a put with a large value as soon as the stall begins. The workload's
    clients are briefly suspended, so that the large put is the first write to stall.
    """
    target.cluster.wait_for(node)
    with ExitStack() as stall:
        with ExitStack() as silence:
            if large_write:
                silence.enter_context(target.workload.suspended())
            stall.enter_context(stalled_syncs(node.pid))
            if large_write:
                # Some servers write small entries on their main thread and large entries in the background. If the
                # first stalled write is large, the main thread of such a server keeps running.
                send_in_background(partial(node.put, b"ballast", LARGE_VALUE))
                time.sleep(ARRIVAL_SECONDS)
        yield
