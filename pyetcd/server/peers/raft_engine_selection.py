"""Selects the Raft engine of a member: the single-node engine or the multi-node engine."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, TypedDict

from pyetcd.base.installation import raft_extension_advice
from pyetcd.consensus.raft.conf_change import ConfChange, bootstrap_entries, decode_conf_change
from pyetcd.consensus.raft.engine import Engine
from pyetcd.consensus.raft.rust_extension_check import StaleExtension
from pyetcd.consensus.raft.single_node_engine import SingleNodeEngine
from pyetcd.consensus.raft.wal_records import Entry, EntryType, HardState
from pyetcd.errors import ConfigError, EtcdError
from pyetcd.member.applier import TERM
from pyetcd.operations.config.config import Config
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend

if TYPE_CHECKING:
    from pyetcd.consensus.raft.cluster_engine import ClusterEngine


Chance = Callable[[int], int]
"""A function that returns a random number below its argument. The simulation passes a seeded function."""


def bootstrap_engine(
    config: Config, own_id: int, members: Sequence[MemberInfo], chance: Chance = random.randrange
) -> Engine:
    """Create the Raft engine of a new member. Its first log entries add ``members`` to the cluster.

    Raises ConfigError if there are several members and the native Raft extension is missing or out of date.
    """
    entries = bootstrap_entries([(member.id, member.to_json()) for member in members])
    if len(members) == 1:
        return SingleNodeEngine.bootstrap(own_id, entries)
    kind = _cluster_engine()
    return kind.bootstrap(own_id, entries, **_settings(config, chance))


def multi_node_engine(
    config: Config, membership: Membership, chance: Chance = random.randrange
) -> Callable[[Engine], Engine]:
    """Return a function that converts a single-node Raft engine to a multi-node engine.

    A single node needs this conversion before a second member is added. The ``chance`` argument is the engine's random
    number generator. Raises ConfigError if the native Raft extension is missing or out of date.
    """
    kind = _cluster_engine()
    return lambda alone: kind.from_single_node(alone, membership.conf_state(), **_settings(config, chance))


def load_engine(
    config: Config,
    own_id: int,
    hard_state: HardState,
    entries: Sequence[Entry],
    applied: int,
    backend: Backend,
    *,
    earlier: Sequence[Entry] = (),
    chance: Chance = random.randrange,
) -> Engine:
    """Create the Raft engine of a restarting or joining member.

    Args:
        config: The member's configuration.
        own_id: The member's ID.
        hard_state: The member's saved term, vote and commit index.
        entries: The log entries that ``backend`` has not applied yet. A joining member has no entries, and receives
            everything from the leader.
        applied: The index of the last entry that ``backend`` has applied.
        backend: The member's database.
        earlier: The applied entries that directly precede ``entries``. The engine can send these entries, instead of a
            full snapshot, to a peer that is slightly behind.
        chance: The engine's random number generator.

    Raises:
        ConfigError: If this member is not the only voter, and the native Raft extension is missing or out of date.
    """
    membership = Membership(backend, 0, config.max_learners)
    membership.load()
    members = membership.conf_state()
    if not may_have_peers(own_id, (*members.voters, *members.learners), entries):
        return SingleNodeEngine(own_id, hard_state, entries, applied)
    try:
        kind = _cluster_engine()
    except ConfigError:
        if not is_only_voter(own_id, membership, entries, hard_state.commit):
            raise
        return SingleNodeEngine(own_id, hard_state, entries, applied)
    return kind(
        own_id,
        hard_state,
        entries,
        applied,
        applied_term=int.from_bytes(backend.get(Bucket.META, TERM) or b"", "big"),
        members=members,
        earlier=earlier[-config.kept_entries - 1 :],
        **_settings(config, chance),
    )


class _Settings(TypedDict):
    """The constructor arguments that every ClusterEngine receives."""

    chance: Chance
    election_ticks: int
    pre_vote: bool


def _settings(config: Config, chance: Chance) -> _Settings:
    return {"chance": chance, "election_ticks": config.election_ticks, "pre_vote": config.pre_vote}


def may_have_peers(own_id: int, member_ids: Sequence[int], entries: Sequence[Entry]) -> bool:
    """Return whether this member may have peers.

    ``member_ids`` holds the IDs of the current members. A member that appears in a membership change in ``entries``
    also counts as a peer.
    """
    changes = (decode_conf_change(entry.data) for entry in entries if entry.type == EntryType.CONF_CHANGE)
    # An empty set also gives True. It means that this member is joining and has learned the Raft term, but must still
    # wait for the leader's log.
    return {*member_ids, *(change.node_id for change in changes)} != {own_id}


def _cluster_engine() -> type[ClusterEngine]:
    try:
        from pyetcd.consensus.raft.cluster_engine import ClusterEngine
    except StaleExtension as error:
        raise ConfigError(str(error)) from None
    except ImportError:
        raise ConfigError(
            f"a multi-node cluster requires pyetcd's Raft extension, which is not installed. {raft_extension_advice()}"
        ) from None
    return ClusterEngine


def is_only_voter(own_id: int, membership: Membership, entries: Sequence[Entry], commit: int) -> bool:
    """Return whether this member is the only voter, both before and after its uncommitted entries are applied.

    If so, this member can run without the native Raft extension, even if its log mentions other members. For example,
    the log can mention a learner, a member from a rejected MemberAdd request, or members removed by
    --force-new-cluster.

    Args:
        own_id: This member's ID.
        membership: The membership before ``entries``. The function does not modify this object.
        entries: The log entries that have not been applied yet.
        commit: The commit index.
    """
    trial = Membership(
        MemoryBackend(), 0, membership.max_learners, False, dict(membership.members), set(membership.removed)
    )
    for entry in (entry for entry in entries if entry.type == EntryType.CONF_CHANGE):
        if entry.index > commit and set(trial.conf_state().voters) - {own_id}:
            return False
        _apply_if_valid(trial, decode_conf_change(entry.data))
    return set(trial.conf_state().voters) == {own_id}


def _apply_if_valid(trial: Membership, change: ConfChange) -> None:
    with suppress(EtcdError):
        membership_changes.check(trial, change)
        membership_changes.apply(trial, change)
