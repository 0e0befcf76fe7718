"""Scripts that failed once."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.datadriven import parse
from tests.peers import need_engine
from tests.simulation.members import Members
from tests.simulation.script import play, take


@pytest.mark.parametrize("seed", range(1, 8))
def test_a_follower_starts_after_a_power_cut_in_a_write_that_commits(seed: int, tmp_path: Path) -> None:
    """It hears at once that what it gets is committed; a part of the write may be missing all the same."""
    need_engine()
    script = "voters 3; isolate 3; propose on=1 count=3 size=700; propose on=2 count=3 size=700; wait 3"
    play(f"{script}; slow-disk 0.3 on=3; mend; wait 0.2; cut-power on=3 seed={seed}; start on=3", tmp_path / "world")


def test_a_proposal_has_its_whole_time_however_long_the_one_before_has_waited(tmp_path: Path) -> None:
    """``d`` comes 0.6 s before the proposals it is written with run out of time."""
    gathered = "put a 1; put a 2 together; put b 2; wait 0; put c 3; wait 6.8; put d 4"
    play(f"slow-disk 6.9; put z 0; wait 10; {gathered}; wait 9", tmp_path / "world")


def test_what_is_on_disk_is_not_said_to_be_lost(tmp_path: Path) -> None:
    """The write succeeds, and what makes room for the next one fails."""
    play("put a 1 size=3000; wait 1; break-disk 2; put b 1 size=3000; wait 2; get a z", tmp_path / "world")


@pytest.mark.parametrize("seed", range(1, 8))
def test_what_was_not_stored_does_not_come_back(seed: int, tmp_path: Path) -> None:
    """A write that fails may have reached the disk; it is cut off there, too."""
    play(f"put b 1; wait 1; break-disk 1; put a 2; wait 0.01; cut-power seed={seed}", tmp_path / "world")


def test_a_member_that_stood_still_knows_what_it_has_missed_before_it_answers(tmp_path: Path) -> None:
    need_engine()
    play("members 3; stall 3 on=3; put a 1 on=1; wait 0.5; get a on=3", tmp_path / "world")


def test_a_leader_that_removes_itself_steps_down(tmp_path: Path) -> None:
    """It still writes when its removal is applied; raft would stop at the end of that write."""
    need_engine()
    play("seed 12; members 3; put b 1 on=2; remove 3 on=3; wait 1; put b 2 on=1", tmp_path / "world")


def test_a_member_without_its_log_vouches_for_nothing(tmp_path: Path) -> None:
    """Its write fails, and the leader may not hear that it has what it will not have after the next start."""
    need_engine()
    play("members 5; add 6 learner on=3; break-disk 1 on=4; wait 0.1; crash on=4; start on=4", tmp_path / "world")


def test_a_leader_without_its_log_does_not_say_that_nothing_is_stored(tmp_path: Path) -> None:
    """Its followers may have it already."""
    need_engine()
    breaks = "; ".join(f"break-disk 1 on={member}; put a {member} on={member}; wait 3" for member in (1, 2, 3))
    play(f"members 3; {breaks}", tmp_path / "world")


def test_a_new_member_that_knows_nobody_yet_does_not_elect_itself(tmp_path: Path) -> None:
    """It begins anew when its log has a term and no entry; it once took that for a member alone."""
    need_engine()
    play("members 1; add 2 learner on=1; break-disk 1 on=1", tmp_path / "one")
    play("members 5; isolate 6; add 6 learner on=3; wait 3; cut-power on=6 seed=27 at=4", tmp_path / "five")


def test_two_members_become_one_though_the_last_words_of_the_leader_get_lost(tmp_path: Path) -> None:
    """It is removed; the other one hears that this is committed until it can do without it."""
    need_engine()
    for seed in range(1, 6):
        script = (
            f"seed {seed}; members 1; add 2 on=1; wait 2; loss 0.5; remove 1 on=1; wait 3; mend; wait 5; put a 1 on=2"
        )
        play(script, tmp_path / str(seed))


@pytest.mark.parametrize("seed", range(1, 6))
def test_the_last_of_two_members_knows_after_a_power_cut_that_it_is_alone(seed: int, tmp_path: Path) -> None:
    """It would wait for ever for the vote of the one that it has removed."""
    need_engine()
    removal = "lead 1 on=2; wait 1; remove 2 on=1; wait 0.05"
    world = play(f"seed {seed}; members 2; {removal}; cut-power on=1; start on=1; wait 5", tmp_path / "world")
    assert isinstance(world, Members)
    assert world.members["1"].member.is_leader


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_member_that_heard_late_of_a_removal_knows_it_after_a_power_cut(seed: int, tmp_path: Path) -> None:
    """Member 3 hears of it and of its commit in one message; then 2 and 3 of three are alive, and only 3 can win."""
    need_engine()
    removal = "wait 1; isolate 3; remove 4 on=1; wait 2; mend; wait 0.15"
    write = "isolate 2; put a 1 on=1; wait 0.05; cut-power on=1; cut-power on=3; mend; start on=3; wait 8"
    world = Members(tmp_path, seed, 4)
    for line in f"lead 1 on=2; lead 1 on=3; lead 1 on=4; {removal}; {write}".split("; "):
        take(world, parse(line, 0))
    assert world.members["3"].member.is_leader
    world.finish()


def test_a_member_stands_for_no_election_while_it_takes_a_state_from_another(tmp_path: Path) -> None:
    """Raft would look for entries that the state has replaced; the leader ends before the state is on the slow disk."""
    need_engine()
    snapshot = "cut-power on=4 seed=78; wait 0.1; start on=4; put a 1 size=3000 on=1; wait 1; crash on=1"
    calls = "delete b together on=5; compact 8 on=1; get a z revision=5 on=1"
    script = f"seed 5057; members 5; wait 0.1; slow-disk 0.3 on=2; wait 0.05; repeats 0.3; {calls}; {snapshot}"
    play(script, tmp_path / "world")
