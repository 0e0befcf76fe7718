"""The registry of all injectable faults by name, with their requirements."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from ..sandbox.provisioning import Requirement
from . import (
    admin_operations,
    compactions,
    delayed_messages,
    disk_stalls,
    leader_changes,
    partitions,
    process_and_disk_faults,
    slow_readers,
    snapshots,
)
from .target_member import FaultTarget

NONE = "none"
LINKS = (Requirement.MEMBERS, Requirement.NETWORK)
LEASES = (Requirement.MEMBERS, Requirement.LEASES)


class Fault(NamedTuple):
    """A fault that can be injected, and what the fault requires of the machine and the server.

    ``inject`` is the function that injects the fault. ``min_injections`` is the minimum number of injections in a test
    round that uses only this fault. The number is higher for faults that expose a bug only with the right timing.
    """

    inject: Callable[[FaultTarget], None]
    needs: tuple[Requirement, ...] = ()
    min_injections: int = 1
    crashes: bool = False  # The fault kills a member, so it tests durability.


FAULTS = {
    fault.inject.__name__: fault
    for fault in (
        Fault(process_and_disk_faults.kill, min_injections=5, crashes=True),
        Fault(process_and_disk_faults.power_cut, (Requirement.POWER,), min_injections=6, crashes=True),
        Fault(process_and_disk_faults.restart),
        Fault(process_and_disk_faults.pause),
        Fault(process_and_disk_faults.fill_disk, (Requirement.DISK,)),
        Fault(disk_stalls.stall_disk, (Requirement.STALLS,), min_injections=2),
        Fault(process_and_disk_faults.defragment, (Requirement.DEFRAGMENT,)),
        Fault(
            process_and_disk_faults.kill_in_defragmentation, (Requirement.DEFRAGMENT,), min_injections=4, crashes=True
        ),
        Fault(compactions.compact),
        Fault(compactions.kill_in_compaction, crashes=True),
        Fault(compactions.compact_at_a_delete),
        Fault(compactions.kill_behind_a_compacted_delete, min_injections=3, crashes=True),
        Fault(slow_readers.slow_readers),
        Fault(process_and_disk_faults.kill_all, (Requirement.MEMBERS,), crashes=True),
        Fault(compactions.compacted_read_in_transaction, (Requirement.MEMBERS, Requirement.ALL_CALLS)),
        Fault(admin_operations.move_leader, (Requirement.MEMBERS, Requirement.ALL_CALLS)),
        Fault(admin_operations.replace, (Requirement.MEMBERS, Requirement.ETCD_FLAGS)),
        Fault(
            admin_operations.authentication_while_behind,
            (Requirement.MEMBERS, Requirement.ETCD_FLAGS, Requirement.ALL_CALLS),
        ),
        Fault(partitions.cut_off, LINKS),
        Fault(partitions.mute, LINKS),
        Fault(partitions.deafen, LINKS),
        Fault(partitions.cut_one_link, LINKS),
        Fault(partitions.slow_down, (*LINKS, Requirement.THIN_LINE)),
        Fault(delayed_messages.pause_with_late_messages, LINKS),
        Fault(snapshots.cut_off_until_snapshot, LINKS),
        Fault(snapshots.defragment_at_a_snapshot, (*LINKS, Requirement.DEFRAGMENT, Requirement.ALL_CALLS)),
        Fault(snapshots.two_snapshots_while_busy, (*LINKS, Requirement.DEFRAGMENT, Requirement.ALL_CALLS)),
        Fault(disk_stalls.stall_leader_disk, (*LEASES, Requirement.STALLS)),
        Fault(
            leader_changes.refuse_leader_connections,
            (*LEASES, Requirement.NETWORK, Requirement.REFUSALS),
            min_injections=5,
        ),
        Fault(leader_changes.slow_first_commit, (*LEASES, Requirement.NETWORK, Requirement.THIN_LINE)),
        Fault(leader_changes.pause_leader, LEASES),
        Fault(leader_changes.busy_leader, LEASES, min_injections=4),
        Fault(process_and_disk_faults.none),
    )
}
