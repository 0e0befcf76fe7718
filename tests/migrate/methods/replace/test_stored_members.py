"""A replacement is refused if a new member would take a wrong membership from a member's database."""

from dataclasses import replace

import pytest
from pyetcd.migrate.methods.replace.membership_model import ClusterView, MemberView, StoredMembers
from pyetcd.migrate.methods.replace.stored_members import judge

A, B, GONE = (MemberView(id, name, (f"peer-{name}",), (name,), version="3.5.21") for id, name in enumerate("abc", 1))
VIEW = ClusterView(1, (A, B), A.id)


@pytest.mark.parametrize(
    ("stored", "difference", "remedy"),
    [
        (StoredMembers((A, replace(B, is_learner=True))), "lists b as a learner", "3.5.26"),
        (StoredMembers((A, replace(B, peer_urls=("old",)))), "outdated URLs for b", "3.5.26"),
        (StoredMembers((A,)), "lacks b", "3.5.26"),
        (StoredMembers((A, B, GONE)), "former member 3", "3.5.26"),
        (StoredMembers((A, B), frozenset({B.id})), "lists b as removed", "does not repair"),
    ],
)
def test_stale_record_blocks_only_a_program_that_trusts_the_database(stored, difference, remedy):
    finding = judge(VIEW, A, stored, True)
    assert finding.level == "blocker" and difference in finding.text and remedy in finding.text
    assert judge(VIEW, A, stored, False).level == "ok"


def test_database_that_agrees_with_the_member_list_passes():
    assert judge(VIEW, A, StoredMembers((A, B), frozenset({GONE.id})), True).level == "ok"


def test_listed_voter_that_is_a_learner_in_raft_blocks_every_program():
    assert judge(VIEW, A, StoredMembers((A, B), raft_learners=frozenset({B.id})), False).level == "blocker"
