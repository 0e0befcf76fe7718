"""Determines whether a member that has had peers can run without the Raft extension.

A learner, a rejected addition or --force-new-cluster must not prevent a member from serving its data.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from pyetcd.consensus.raft.conf_change import ConfChange, decode_conf_change
from pyetcd.consensus.raft.records import Entry, EntryType
from pyetcd.errors import EtcdError
from pyetcd.state.cluster import changes
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.mvcc.memory import MemoryBackend


def is_only_voter(own_id: int, applied: Membership, entries: Sequence[Entry], commit: int) -> bool:
    """Return whether this member is the only voter from index ``commit`` onward.

    The membership changes in ``entries`` are applied to a copy of the membership.
    """
    trial = Membership(MemoryBackend(), 0, applied.max_learners, False, dict(applied.members), set(applied.removed))
    for entry in (entry for entry in entries if entry.type == EntryType.CONF_CHANGE):
        if entry.index > commit and set(trial.conf_state().voters) - {own_id}:
            return False
        _try(trial, decode_conf_change(entry.data))
    return set(trial.conf_state().voters) == {own_id}


def _try(trial: Membership, change: ConfChange) -> None:
    with suppress(EtcdError):
        changes.check(trial, change)
        changes.apply(trial, change)
