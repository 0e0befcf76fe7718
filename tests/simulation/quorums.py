"""A reference model of the membership, which checks that each commit, election and read had a quorum."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from math import inf
from typing import NamedTuple

from pyetcd.consensus.raft import Entry
from pyetcd.consensus.raft.conf_change import ConfChangeType, decode_conf_change
from pyetcd.pb import raft_pb2 as raftpb


class Roster(NamedTuple):
    """The IDs of a cluster's members. A cluster can have one learner."""

    voters: frozenset[int] = frozenset()
    learners: frozenset[int] = frozenset()
    removed: frozenset[int] = frozenset()

    def after(self, entry: Entry) -> Roster:
        """Return the members after a membership change. An invalid change has no effect."""
        change = decode_conf_change(entry.data)
        (voters, learners, removed), named = self, {change.node_id}
        if change.type == ConfChangeType.REMOVE_NODE:
            is_valid = named <= voters | learners and named != voters
            return Roster(voters - named, learners - named, removed | named) if is_valid else self
        if b'"isPromote":true' in change.context:
            return Roster(voters | (named & learners), learners - named, removed)
        if named <= voters | learners | removed:
            return self
        if change.type == ConfChangeType.ADD_NODE:
            return Roster(voters | named, learners, removed)
        return Roster(voters, learners or frozenset(named), removed)

    def is_quorum(self, ids: set[int]) -> bool:
        return len(self.voters & ids) > len(self.voters) // 2


class Quorums:
    """Records which members stored each entry and granted each vote. ``report`` is called for each violation."""

    def __init__(self, report: Callable[[str], object]) -> None:
        self._report = report
        self._stored: defaultdict[tuple[int, int], set[int]] = defaultdict(set)  # by term and index
        self._votes: defaultdict[tuple[int, int], set[int]] = defaultdict(set)  # by term and candidate
        self._heard: defaultdict[int, dict[int, float]] = defaultdict(dict)  # by leader and follower

    def stored(self, id: int, entries: Iterable[Entry]) -> None:
        for entry in entries:
            self._stored[entry.term, entry.index].add(id)

    def sent(self, id: int, message: bytes) -> None:
        if message[1] == raftpb.MsgVoteResp and not (vote := raftpb.Message.FromString(message)).reject:
            self._votes[vote.term, vote.to].add(id)

    def heard(self, leader: int, follower: int, sent_at: float) -> None:
        """Record the arrival of a heartbeat response."""
        self._heard[leader][follower] = max(sent_at, self._heard[leader].get(follower, -inf))

    def is_confirmed(self, leader: int, since: float, roster: Roster) -> bool:
        """Return whether a leader has heartbeat responses that a quorum sent at the time ``since`` or later."""
        return roster.is_quorum({leader, *(id for id, sent_at in self._heard[leader].items() if sent_at >= since)})

    def check_commit(self, entry: Entry, rosters: Iterable[Roster]) -> None:
        """Check a committed entry. ``rosters`` are the memberships that the leader may have used."""
        holders = self._stored[entry.term, entry.index]
        if entry.term > 1 and not any(roster.is_quorum(holders) for roster in rosters):  # Term 1 is the bootstrap.
            self._report(f"entry {entry.index} was applied while only members {sorted(holders)} had it on disk")

    def check_election(self, id: int, term: int, roster: Roster) -> None:
        votes = self._votes[term, id] | {id}
        if roster.voters and not roster.is_quorum(votes):
            self._report(f"member {id} won term {term} with the votes {sorted(votes)} of {sorted(roster.voters)}")
