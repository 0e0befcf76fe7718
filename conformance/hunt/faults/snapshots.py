"""Faults that leave a member so far behind that it needs a snapshot."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

from ..full_load import flood
from .links import both_ways, cut
from .slow_readers import narrow_channel
from .victim import Victim, begin

FAR_FUTURE = 1 << 40
SNAPSHOT_SECONDS = 4.0  # for connections to come back and a snapshot to arrive, where the member cannot be asked


def outrun(victim: Victim) -> None:
    """Write more through the others than their log keeps."""
    leader = victim.cluster.leader(besides=victim.node)
    flood(leader.channel, range(leader.log_entries))


def _leave_behind(victim: Victim) -> None:
    with cut(both_ways(victim.node, victim.others)):
        outrun(victim)


def cut_off_until_snapshot(victim: Victim) -> None:
    """Cut off a member that has a watcher of the present and one of the future."""
    victim.crowd.watch(f"stays with {victim.node.name}", victim.node, victim.cluster.wait_for(victim.node) + 1)
    victim.crowd.watch("from a future revision", victim.node, FAR_FUTURE)
    victim.wait(0.5, 1.0)
    with victim.crowd.silent():
        time.sleep(0.3)  # its watchers have heard of everything
        _leave_behind(victim)
        victim.cluster.settle()
    victim.wait(0.5, 1.0)


def defragment_at_a_snapshot(victim: Victim) -> None:
    """Defragment a member again and again while its snapshot arrives; a crash then shows what its files hold."""
    with victim.crowd.silent(), ThreadPoolExecutor(1) as pool:
        _leave_behind(victim)
        caught_up = pool.submit(victim.cluster.wait_for, victim.node)
        while not caught_up.done():
            for work in [begin(victim.node.defragment) for _ in range(4)]:
                work.join()
        caught_up.result()
    victim.wait(0.2, 1.0)
    victim.crash()


def two_snapshots_while_busy(victim: Victim) -> None:
    """Have two snapshots arrive at a member whose defragmentation waits for a backup that nobody reads."""
    victim.node.put(b"ballast", bytes(1_000_000))  # more than the backup's window takes
    with victim.crowd.silent(), narrow_channel(victim.node) as channel:
        backup = channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=120)
        next(backup, None)
        begin(victim.node.defragment)
        for _ in range(2):
            _leave_behind(victim)
            time.sleep(SNAPSHOT_SECONDS)
    victim.cluster.settle()
