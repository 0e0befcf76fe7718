"""The table of docs/protocol/membership.md#strict-reconfiguration."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from pyetcd.errors import EtcdError, NotEnoughStarted, UnhealthyCluster
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.cluster.quorum import ActiveFor, check_addition, check_promotion, check_removal
from pyetcd.state.mvcc.memory_backend import MemoryBackend

CONNECTED_SECONDS = {"u": 60.0, "y": 1.0, "d": 0.0, "n": 0.0, "l": 60.0}
"""Seconds connected, by state: u is up, y recently connected, d is down, n never started, and l is a learner."""


def cluster(letters: str) -> tuple[Membership, ActiveFor]:
    """The ID of each member is its position in ``letters``."""
    membership = Membership(MemoryBackend(), 1, single_voter_only=False)
    for id, letter in enumerate(letters):
        membership.add(
            MemberInfo(id, (f"http://m{id}:1",), "" if letter == "n" else f"m{id}", is_learner=letter == "l")
        )
    return membership, lambda id: CONNECTED_SECONDS[letters[id]]


@pytest.mark.parametrize(
    ("letters", "learner", "refusal"),
    [
        ("u", False, None),
        ("u", True, None),
        ("uuu", False, None),
        ("uud", False, UnhealthyCluster),
        ("uud", True, UnhealthyCluster),
        ("uyy", False, UnhealthyCluster),
        ("uudl", False, UnhealthyCluster),
        ("uuuunn", False, None),
        ("uuuunnn", False, NotEnoughStarted),
    ],
)
def test_adding_a_member_requires_enough_active_members_for_the_new_quorum(
    letters: str, learner: bool, refusal: type[EtcdError] | None
) -> None:
    """An active member is started and connected."""
    membership, active_for = cluster(letters)
    new = MemberInfo(99, ("http://new:1",), is_learner=learner)
    with pytest.raises(refusal) if refusal else nullcontext():
        check_addition(membership, new, active_for)


@pytest.mark.parametrize(
    ("letters", "target", "refusal"),
    [
        ("u", 0, NotEnoughStarted),
        ("uud", 1, UnhealthyCluster),
        ("uud", 2, None),
        ("uuud", 1, None),
        ("uuuunnn", 1, NotEnoughStarted),
        ("uuuunnn", 6, None),
        ("uddl", 3, None),
    ],
)
def test_removing_a_member_requires_enough_remaining_active_members_for_a_quorum(
    letters: str, target: int, refusal: type[EtcdError] | None
) -> None:
    """An active member is started and connected."""
    membership, active_for = cluster(letters)
    with pytest.raises(refusal) if refusal else nullcontext():
        check_removal(membership, target, active_for, strict=True)


def test_promotion_requires_enough_started_voters() -> None:
    check_promotion(cluster("uunl")[0])
    with pytest.raises(NotEnoughStarted):
        check_promotion(cluster("unnl")[0])
