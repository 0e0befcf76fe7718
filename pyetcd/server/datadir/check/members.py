"""Compares the member list of a pyetcd member with Raft's records and with etcd's original files."""

from __future__ import annotations

import os

from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.server.datadir.check.report import Part
from pyetcd.server.datadir.etcd_directory import read_raft_log
from pyetcd.server.datadir.membership_repair import NotChecked, find_repair, lost_voters
from pyetcd.server.datadir.origin import UNCONFIRMED, import_status
from pyetcd.server.datadir.raft_members import format_ids, read_membership, stored_membership
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.storage.wal_reader import CorruptWal

_GUIDE = "See 'Check a cluster that was migrated from etcd' in the upgrade notes"


def check_voters(data_dir: str, wal_dir: str, member: str, wal: str, backend: Backend, part: Part) -> None:
    """Add any wrong voters to ``part``. ``member`` and ``wal`` are pyetcd's directories."""
    stored, status = stored_membership(backend), import_status(member)
    if status == UNCONFIRMED:
        part.add_problem(f"the voters were repaired, but no quorum has confirmed this member's data yet. {_GUIDE}")
    elif status == "":
        try:
            repair = find_repair(data_dir, wal_dir, member, wal, backend)
        except NotChecked as error:
            part.notes.append(f"the imported member list was not checked: {error}")
        else:
            if repair.membership.conf_state() != stored.conf_state():
                voters = format_ids(repair.membership.conf_state().voters)
                part.add_problem(
                    f"the member list is wrong: etcd's original files show the voters {voters}. The next start "
                    f"repairs the list. {_GUIDE}"
                )
                return
            if repair.is_needed:
                part.notes.append("some member records are outdated, and the next start repairs them")
    if lost := lost_voters(member, backend, stored):
        part.add_problem(f"the voters {format_ids(lost)} are learners in the member list. {_GUIDE}")
        return
    applied = int.from_bytes(backend.get(Bucket.META, CONSISTENT_INDEX) or b"")
    try:
        snapshot, entries = read_raft_log(os.path.join(member, "snap"), wal, applied)
        raft = read_membership(stored, snapshot, entries).conf_state()
    except (CorruptWal, ValueError) as error:
        part.notes.append(f"the voters were not checked: {error}")
        return
    if applied and raft.voters != stored.conf_state().voters:
        part.add_problem(f"the voters in Raft's log ({format_ids(raft.voters)}) do not match the member list. {_GUIDE}")
