"""The steps of a rolling replacement on a fake cluster: order, preconditions, faults and restarts."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.finalize import mark_for_completion
from pyetcd.migrate.methods.replace.member_pairing import pair_members, reverse_pairs
from pyetcd.migrate.methods.replace.membership_model import MemberPair
from pyetcd.migrate.methods.replace.steps import Action, next_pair, next_step

from tests.migrate.methods.replace.fake_cluster import FakeCluster, cluster, make_address, member

WHOLE = ["add", "start", "catch up", "promote", "compare", "remove"]


def _fake(size: int, leader: int = 1) -> FakeCluster:
    view = cluster("abcde"[:size], leader)
    return FakeCluster(view, pair_members(view, [make_address(f"p{number}") for number in range(size)]))


@pytest.mark.parametrize("size", [1, 3, 5])
def test_replacing_all_members_transfers_leadership_only_once(size: int) -> None:
    fake = _fake(size)
    fake.finish()
    assert fake.names() == {f"p{number}" for number in range(size)}
    assert fake.acts == WHOLE * (size - 1) + [*WHOLE[:-1], "hand over", "remove"]


@pytest.mark.parametrize("turns", range(20))
def test_rollback_from_any_step_restores_original_members(turns: int) -> None:
    fake = _fake(3)
    for _ in range(turns):
        fake.turn()
    fake.exchanges = reverse_pairs(fake.view, fake.exchanges)
    fake.finish()
    assert fake.names() == set("abc")


@pytest.mark.parametrize("seed", range(200))
def test_cluster_has_the_expected_members_after_alternating_between_replacement_and_rollback(
    seed: int,
) -> None:
    """A member that was dropped from the plan during a reversal would never be replaced."""
    chance = random.Random(seed)
    fake = _fake(3)
    goes_there = True
    for _ in range(chance.randint(1, 5)):
        for _ in range(chance.randint(0, 20)):
            fake.turn()
        fake.exchanges, goes_there = reverse_pairs(fake.view, fake.exchanges), not goes_there
    fake.finish()
    assert fake.names() == ({"p0", "p1", "p2"} if goes_there else set("abc"))


@pytest.mark.parametrize("seed", range(200))
def test_replacement_keeps_quorum_while_members_fail_and_return(seed: int) -> None:
    """FakeCluster checks the quorum. Only a minority of the members is down at any time."""
    chance = random.Random(seed)
    fake = _fake(chance.choice([3, 5]))
    for _ in range(60):
        for each in fake.view.members:
            if not each.is_healthy and each.name and chance.random() < 0.5:
                fake.change(each.id, is_healthy=True)
        voters = fake.view.voters
        if chance.random() < 0.3 and 2 * sum(each.is_healthy for each in voters) > len(voters) + 2:
            fake.fail(chance.choice(voters).id)
        if chance.random() < 0.2:
            fake.exchanges = [replace(each, compared=False) for each in fake.exchanges]  # simulate a lost state file
        if chance.random() < 0.1:
            fake.view = replace(fake.view, leader=chance.choice([each.id for each in voters if each.is_healthy]))
        fake.turn()
    for each in fake.view.members:
        if each.name:
            fake.change(each.id, is_healthy=True)
    fake.finish()
    assert all(name.startswith("p") for name in fake.names())


def test_member_that_is_down_is_replaced_first() -> None:
    fake = _fake(3)
    fake.fail(2)
    chosen = next_pair(fake.view, fake.exchanges)
    assert chosen is not None and chosen.leaver == 2


def test_no_member_is_added_while_another_member_is_down_or_is_a_learner() -> None:
    fake = _fake(5)
    fake.fail(2)
    fake.fail(3)
    assert fake.turn() == "c does not respond"
    fake = _fake(3)
    fake.view = replace(fake.view, members=(*fake.view.members, member(9, make_address("x"), is_learner=True)))
    assert fake.turn() == "x is a learner; promote or remove it first"


def test_member_is_not_removed_if_the_rest_would_lose_quorum() -> None:
    fake = _fake(3)
    while fake.turn() == "" and fake.acts[-1] != "compare":
        pass
    fake.change(1, is_healthy=False)  # a (the leader) and c go down, so only b and p0 respond
    fake.change(3, is_healthy=False)
    fake.view = replace(fake.view, leader=100)
    exchange = next(each for each in fake.exchanges if each.new_member(fake.view))
    step = next_step(fake.view, exchange)
    assert step is not None and step.action is Action.REMOVE
    assert (
        step.blocker(fake.view, exchange)
        == "the cluster would lose quorum if b were removed; start the members that do not respond: a, c"
    )


def test_replacement_restarts_a_failed_new_member_before_it_continues() -> None:
    fake = _fake(3)
    while "remove" not in fake.acts:
        fake.turn()
    fake.change(100, is_healthy=False)
    fake.turn()
    assert fake.acts[-1] == "start"


def test_rollback_transfers_leadership_and_removes_new_member() -> None:
    view = cluster("abcp", leader=4)
    fake = FakeCluster(view, [MemberPair(4, make_address("p"), make_address("a"), stays=True)])
    fake.finish()
    assert fake.acts == ["hand over", "remove"]


def _over(size: int = 3) -> FakeCluster:
    """Return a cluster whose members have all been replaced and report version 3.6."""
    fake = _fake(size)
    fake.finish()
    for each in fake.view.members:
        fake.change(each.id, version="3.6.14")
    fake.acts.clear()
    return fake


def test_finalizing_a_replacement_restarts_the_followers_first_and_the_leader_last() -> None:
    fake = _over()
    leader = fake.view.leader
    fake.exchanges = mark_for_completion(fake.view, fake.exchanges)
    fake.finish()
    assert fake.acts == ["restart"] * 3
    assert fake.restarted[-1] == leader


def test_stopped_member_is_started_before_the_final_rolling_restart_begins() -> None:
    fake = _over()
    fake.exchanges = mark_for_completion(fake.view, fake.exchanges)
    fake.fail(next(each.id for each in fake.view.members if each.name == "p1"))
    fake.turn()
    assert fake.acts == ["start"]


def test_finalizing_a_replacement_fails_while_etcd_members_remain_or_a_member_is_down() -> None:
    fake = _fake(3)
    while "remove" not in fake.acts:
        fake.turn()
    with pytest.raises(MigrateError, match="have not been replaced with pyetcd yet: a, c"):
        mark_for_completion(fake.view, fake.exchanges)
    fake = _over()
    fake.change(fake.view.members[0].id, is_healthy=False)
    with pytest.raises(MigrateError, match="because these members do not respond"):
        mark_for_completion(fake.view, fake.exchanges)
