"""Faults that leave a member so far behind that it needs a snapshot."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..background_load import flood
from ..sandbox.node import Node
from .partitions import both_ways, cut
from .slow_readers import narrow_channel
from .target import FaultTarget, begin

FAR_FUTURE = 1 << 40
SNAPSHOT_SECONDS = 6.0  # the wait for reconnection and a snapshot, if the member cannot be queried


def outrun(victim: FaultTarget) -> None:
    """Write more entries through the other members than their logs keep."""
    leader = victim.cluster.leader(besides=victim.node)
    flood(leader.channel, range(leader.log_entries))


def cut_off_until_snapshot(victim: FaultTarget) -> None:
    """Partition a member that has one watcher at the current revision and one at a future revision."""
    victim.crowd.watch(f"pinned to member {victim.node.name}", victim.node, victim.cluster.wait_for(victim.node) + 1)
    victim.crowd.watch("from a future revision", victim.node, FAR_FUTURE)
    victim.wait(0.5, 1.0)
    with victim.crowd.silent():
        time.sleep(0.3)  # lets its watchers receive all events
        with cut(both_ways(victim.node, victim.others)):
            outrun(victim)
        victim.cluster.settle()
    victim.wait(0.5, 1.0)


def defragment_at_a_snapshot(victim: FaultTarget) -> None:
    """Deliver a snapshot during a defragmentation, and then crash the member to reveal what is on its disk."""
    _send_snapshots_while_defragmenting(victim, 1)
    victim.wait(0.5, 1.0)
    victim.crash()


def two_snapshots_while_busy(victim: FaultTarget) -> None:
    """Deliver a second snapshot while the first is still waiting for a defragmentation to finish."""
    _send_snapshots_while_defragmenting(victim, 2)


def _send_snapshots_while_defragmenting(victim: FaultTarget, count: int) -> None:
    with victim.crowd.silent():
        victim.cluster.settle()
        victim.cluster.leader().hand_over(victim.others[0])
        with _defragmenting(victim.node):
            for _ in range(count):
                _send_a_snapshot(victim)
    victim.cluster.settle()


def _send_a_snapshot(victim: FaultTarget) -> None:
    """Make a new leader send the snapshot, so that the entries which the old leader sent are discarded.

    Those entries would arrive first and wait for the defragmentation. Also, etcd keeps its log for 30 s after it sends
    a snapshot.
    """
    leader = victim.cluster.leader(besides=victim.node)
    rest = [other for other in victim.others if other is not leader]
    with cut(both_ways(victim.node, [leader])):
        with cut(both_ways(victim.node, rest)):
            outrun(victim)
            leader.hand_over(rest[0])
        time.sleep(SNAPSHOT_SECONDS)


@contextmanager
def _defragmenting(node: Node) -> Iterator[None]:
    """Keep a defragmentation from finishing. etcd's defragmentation waits for a snapshot stream that is never read."""
    node.put(b"ballast", bytes(1_000_000))  # larger than the stream's flow control window
    with narrow_channel(node) as channel:
        backup = channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=120)
        next(backup, None)
        begin(node.defragment)
        yield
