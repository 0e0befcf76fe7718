"""The encoding (as in etcd 3.7.1), validation and persistence of membership changes."""

from __future__ import annotations

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.consensus.raft.conf_change import ConfChange
from pyetcd.errors import (
    EtcdError,
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    NotEnoughStarted,
    PeerURLExists,
    SingleVoterOnly,
    TooManyLearners,
    UnhealthyCluster,
)
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.cluster.quorum import check_removal
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend

VOTER = MemberInfo(1, ("http://v:1",), "v", ("http://v:2",))
LEARNER = MemberInfo(2, ("http://l:1",), is_learner=True)
GONE = 3


def cluster(*members: MemberInfo, removed: tuple[int, ...] = (), max_learners: int = 1) -> Membership:
    membership = Membership(MemoryBackend(), 5, max_learners)
    for member in members:
        membership.add(member)
    for member_id in removed:
        membership.add(MemberInfo(member_id, ("http://gone:1",)))
        membership.remove(member_id)
    return membership


def alone(member: int) -> float:
    """Return the connection time of a member as seen by member 1, which is not connected to any other member."""
    return math.inf if member == 1 else 0.0


def both() -> Membership:
    return cluster(VOTER, LEARNER, removed=(GONE,))


def reloaded(membership: Membership) -> Membership:
    again = Membership(membership.backend, membership.cluster_id, membership.max_learners)
    again.load()
    return again


# The contexts are from the WAL of etcd 3.7.1 after `member add --learner`, `member update` and `member remove`. The
# promotion context is from etcd's source, because a single node cannot promote a learner.
def test_membership_changes_are_encoded_with_the_same_type_and_json_context_as_in_etcd() -> None:
    new = MemberInfo(16870200745680760589, ("http://127.0.0.1:9",), is_learner=True)
    context = b'{"id":16870200745680760589,"peerURLs":["http://127.0.0.1:9"],"isLearner":true}'
    assert membership_changes.addition(new) == ConfChange(3, new.id, context)
    assert membership_changes.addition(MemberInfo(7, ("a", "b"))) == ConfChange(0, 7, b'{"id":7,"peerURLs":["a","b"]}')
    assert membership_changes.update(7, ("http://127.0.0.1:8",)) == ConfChange(
        2, 7, b'{"id":7,"peerURLs":["http://127.0.0.1:8"]}'
    )
    assert membership_changes.update(7, ()) == ConfChange(2, 7, b'{"id":7,"peerURLs":null}')
    assert membership_changes.removal(7) == ConfChange(1, 7, b"")
    assert membership_changes.promotion(7) == ConfChange(0, 7, b'{"id":7,"peerURLs":null,"isPromote":true}')


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (membership_changes.addition(MemberInfo(9, ("http://n:1",))), SingleVoterOnly),
        (membership_changes.addition(MemberInfo(9, ("http://n:1",), is_learner=True)), TooManyLearners),
        (membership_changes.addition(MemberInfo(9, ("http://v:1",))), PeerURLExists),
        (membership_changes.addition(MemberInfo(9, ("http://n:1", "http://l:1"), is_learner=True)), PeerURLExists),
        (membership_changes.addition(MemberInfo(2, ("http://n:1",), is_learner=True)), MemberExists),
        (membership_changes.addition(MemberInfo(GONE, ("http://n:1",), is_learner=True)), MemberNotFound),
        (membership_changes.removal(9), MemberNotFound),
        (membership_changes.removal(GONE), MemberNotFound),
        (membership_changes.removal(2), None),
        (membership_changes.update(9, ()), MemberNotFound),
        (membership_changes.update(GONE, ()), MemberNotFound),
        (membership_changes.update(1, ("http://l:1",)), PeerURLExists),
        (membership_changes.update(1, ("http://v:1",)), None),
        (membership_changes.update(2, ("junk", "")), None),
        (membership_changes.promotion(9), MemberNotFound),
        (membership_changes.promotion(GONE), MemberNotFound),
        (membership_changes.promotion(1), MemberNotLearner),
        (membership_changes.promotion(2), SingleVoterOnly),
    ],
)
def test_valid_membership_changes_are_accepted_and_each_invalid_change_raises_its_specific_error(
    change: ConfChange, error: type[EtcdError] | None
) -> None:
    if error is None:
        membership_changes.check(both(), change)
    else:
        with pytest.raises(error):
            membership_changes.check(both(), change)


def test_adding_a_member_is_allowed_unless_it_would_exceed_the_learner_limit() -> None:
    membership_changes.check(cluster(), membership_changes.addition(VOTER))
    membership_changes.check(cluster(VOTER), membership_changes.addition(LEARNER))
    second = MemberInfo(9, ("http://n:1",), is_learner=True)
    membership_changes.check(cluster(VOTER, LEARNER, max_learners=2), membership_changes.addition(second))
    with pytest.raises(TooManyLearners):
        membership_changes.check(cluster(VOTER, max_learners=0), membership_changes.addition(LEARNER))


def test_unknown_conf_change_type_raises_lookup_error() -> None:
    with pytest.raises(LookupError):
        membership_changes.check(both(), ConfChange(4, 1))


@pytest.mark.parametrize("strict", [True, False])
def test_learner_can_be_removed_but_the_last_voter_cannot(strict: bool) -> None:
    check_removal(both(), 2, alone, strict=strict)
    check_removal(both(), 9, alone, strict=strict)
    with pytest.raises(NotEnoughStarted):
        check_removal(both(), 1, alone, strict=strict)


@pytest.mark.parametrize("seconds", [0.1, 4.9])
def test_member_removal_is_rejected_until_peers_have_been_connected_for_five_seconds(seconds: float) -> None:
    """Only a member that is down can be removed without a check of the other members."""
    three = cluster(*(MemberInfo(id, (f"http://{id}:1",), name=str(id)) for id in (1, 2, 3)))
    links = {1: math.inf, 2: seconds, 3: 0.0}
    check_removal(three, 3, links.__getitem__, strict=True)
    with pytest.raises(UnhealthyCluster):
        check_removal(three, 2, links.__getitem__, strict=True)
    check_removal(three, 2, {1: math.inf, 2: 5.1, 3: 5.1}.__getitem__, strict=True)


def test_member_removal_requires_enough_started_members_only_with_strict_reconfig_check() -> None:
    membership = cluster(VOTER, MemberInfo(4, ("http://w:1",)))
    check_removal(membership, 1, alone, strict=False)
    with pytest.raises(NotEnoughStarted):
        check_removal(membership, 1, alone, strict=True)


def test_membership_is_stored_in_the_etcd_bucket_format() -> None:
    membership = both()
    membership_changes.apply(membership, membership_changes.update(1, ()))
    backend = membership.backend
    assert backend.scan(Bucket.MEMBERS, b"", None) == [
        (b"1", b'{"id":1,"peerURLs":null,"name":"v","clientURLs":["http://v:2"]}'),
        (b"2", b'{"id":2,"peerURLs":["http://l:1"],"isLearner":true}'),
    ]
    assert backend.scan(Bucket.MEMBERS_REMOVED, b"", None) == [(b"3", b"removed")]
    assert membership.conf_state_json() == b'{"voters":[1],"learners":[2],"auto_leave":false}'


ids = st.integers(1, 5)
urls = st.lists(st.sampled_from(["a", "b", "c", "d", "e", "f"]), max_size=2, unique=True).map(tuple)
some_change = st.one_of(
    st.builds(lambda i, u: membership_changes.addition(MemberInfo(i, u, is_learner=True)), ids, urls),
    st.builds(lambda i, u: membership_changes.addition(MemberInfo(i, u)), ids, urls),
    st.builds(membership_changes.removal, ids),
    st.builds(membership_changes.update, ids, urls),
    st.builds(membership_changes.promotion, ids),
)


@given(st.lists(some_change, max_size=30))
@settings(deadline=None)
def test_membership_invariants_hold_after_any_sequence_of_changes(asked: list[ConfChange]) -> None:
    membership = cluster(MemberInfo(1, ("a",), "v"), max_learners=2)
    for change in asked:
        try:
            check_removal(membership, change.node_id, alone, strict=True)
            membership_changes.check(membership, change)
        except EtcdError:
            continue
        membership_changes.apply(membership, change)
    members = membership.sorted()
    taken = [url for member in members for url in member.peer_urls]
    assert len(taken) == len(set(taken))
    assert [member.id for member in members if not member.is_learner] == [1]
    assert sum(member.is_learner for member in members) <= 2
    assert not membership.removed & membership.members.keys()
    again = reloaded(membership)
    assert (again.members, again.removed) == (membership.members, membership.removed)
