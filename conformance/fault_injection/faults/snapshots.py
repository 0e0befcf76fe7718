"""Faults that leave a member so far behind that it needs a snapshot."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..background_load import flood
from ..sandbox.node import Node
from .partitions import both_ways, cut_links
from .slow_readers import small_window_channel
from .target_member import FaultTarget, send_in_background

FAR_FUTURE = 1 << 40
SNAPSHOT_SECONDS = 6.0  # the wait for reconnection and a snapshot, if the member cannot be queried


def write_past_log_retention(target: FaultTarget) -> None:
    """Write to the leader until the target member is so far behind that it needs a snapshot to catch up.

    At that point, the other members have discarded the Raft log entries that the target member lacks.
    """
    leader = target.cluster.leader(exclude=target.node)
    flood(leader.channel, range(leader.entries_until_snapshot))


def cut_off_until_snapshot(target: FaultTarget) -> None:
    """Partition the target member from its peers until it needs a snapshot to catch up.

    The function first starts two watchers on the member, one at the next revision and one at a far future revision.
    Both watchers stay open while the member installs the snapshot.
    """
    target.workload.watch(f"pinned to member {target.node.name}", target.node, target.cluster.wait_for(target.node) + 1)
    target.workload.watch("from a future revision", target.node, FAR_FUTURE)
    target.wait(0.5, 1.0)
    with target.workload.suspended():
        time.sleep(0.3)  # lets its watchers receive all events
        with cut_links(both_ways(target.node, target.others)):
            write_past_log_retention(target)
        target.cluster.wait_for_all()
    target.wait(0.5, 1.0)


def defragment_at_a_snapshot(target: FaultTarget) -> None:
    """Make the target member receive a snapshot while it is defragmenting, and then kill and restart the member.

    The restart makes the member load its data from disk, which exposes any damage to that data.
    """
    _send_snapshots_while_defragmenting(target, 1)
    target.wait(0.5, 1.0)
    target.crash_and_restart()


def two_snapshots_while_busy(target: FaultTarget) -> None:
    """Make the target member receive two snapshots during a defragmentation.

    The member cannot install either snapshot until the defragmentation ends.
    """
    _send_snapshots_while_defragmenting(target, 2)


def _send_snapshots_while_defragmenting(target: FaultTarget, count: int) -> None:
    with target.workload.suspended():
        target.cluster.wait_for_all()
        target.cluster.leader().transfer_leadership(target.others[0])
        with _defragmenting(target.node):
            for _ in range(count):
                _send_a_snapshot(target)
    target.cluster.wait_for_all()


def _send_a_snapshot(target: FaultTarget) -> None:
    """Make the target member fall behind, and then make a newly elected leader send it a Raft snapshot.

    The caller must keep the member defragmenting, so that the member cannot install the snapshot yet.
    """
    leader = target.cluster.leader(exclude=target.node)
    rest = [other for other in target.others if other is not leader]
    with cut_links(both_ways(target.node, [leader])):
        with cut_links(both_ways(target.node, rest)):
            write_past_log_retention(target)
            # The snapshot must come from a new leader for two reasons:
            # - The old leader has log entries queued for the member. Those entries would block until the
            #   defragmentation ends, and would hold up the snapshot. A leader change discards the queue.
            # - On a second call, the old leader could send log entries instead of a snapshot, because an etcd leader
            #   keeps its Raft log for 30 seconds after it sends a snapshot.
            leader.transfer_leadership(rest[0])
        time.sleep(SNAPSHOT_SECONDS)


@contextmanager
def _defragmenting(node: Node) -> Iterator[None]:
    """Keep a defragmentation in progress on the member for the duration of the ``with`` block.

    The function opens a Snapshot stream, stops reading it after the first message, and then starts a defragmentation.
    etcd's defragmentation cannot finish while a Snapshot stream is open.
    """
    node.put(b"ballast", bytes(1_000_000))  # larger than the stream's flow control window
    with small_window_channel(node) as channel:
        backup = channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=120)
        next(backup, None)
        send_in_background(node.defragment)
        yield
