"""The guides' programs survive random outages, and the simulation finds planted bugs."""

import pytest

from tests.simulation.clock import Violation
from tests.simulation.python_client import outages, world
from tests.simulation.python_client.planted_bugs import BUGS
from tests.simulation.python_client.world import run_seed
from tests.upstream_tools import require_raft_extension

LONG = pytest.mark.all
MAX_SEEDS = 300


def find_violation(seed, members):
    if members > 1:
        require_raft_extension()
    try:
        run_seed(seed, members)
    except Violation as violation:
        return violation
    return None


@pytest.mark.parametrize(
    ("members", "seeds"),
    [(1, range(1, 4)), pytest.param(1, range(4, 31), marks=LONG), pytest.param(3, range(1, 9), marks=LONG)],
    ids=str,
)
def test_programs_of_the_guides_survive_random_outages(members, seeds):
    for seed in seeds:
        if violation := find_violation(seed, members):
            raise violation


@LONG
@pytest.mark.parametrize("name", BUGS)
def test_simulation_finds_a_planted_bug(name):
    bug = BUGS[name]
    with bug.planted():
        seeds = range(bug.first_seed, bug.first_seed + MAX_SEEDS)
        assert any(bug.symptom in str(find_violation(seed, bug.members)) for seed in seeds)


@LONG
def test_programs_recover_after_connection_resets_have_queued_many_slow_logins(monkeypatch):
    monkeypatch.setattr(world, "SINGLE_NODE_OUTAGES", [outages.lose_responses])
    assert "logins of 2.0 s" in "".join(run_seed(3, 1))


def test_seed_reproduces_its_run_exactly():
    assert run_seed(2, 1) == run_seed(2, 1)


@LONG
def test_simultaneous_logins_at_two_members_after_a_pause_are_accepted():
    assert "the auth tokens expire" in "".join(run_seed(100468, 3))


@LONG
def test_transaction_that_is_pending_while_its_member_has_no_leader_is_sent_only_once():
    assert "change_leader" in "".join(run_seed(100222, 3))


@LONG
def test_programs_stay_below_the_request_limit_when_every_put_loses_its_response():
    assert "lose_responses" in "".join(run_seed(100250, 1))
