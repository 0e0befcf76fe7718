"""The state file that identifies a cluster between the commands of a rolling replacement."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.member_pairing import reverse_pairs
from pyetcd.migrate.methods.replace.membership_model import MemberPair
from pyetcd.migrate.methods.replace.state_file import (
    NAME,
    TO_PYETCD,
    TO_UPSTREAM,
    ReplacementState,
    read_replacement,
    resolve_pairs,
)

from tests.migrate.methods.replace.fake_cluster import cluster, make_address


def test_endpoint_that_is_not_recorded_in_the_state_file_is_rejected(tmp_path: Path) -> None:
    """A copy of a cluster has the same IDs, so a wrong address would cause the copy's members to be replaced."""
    record = ReplacementState(tmp_path / NAME)
    named = "http://node-1:2379"
    assert record.resolve_endpoints([named]) == [named]
    record.record_addresses(cluster("ab"), [named])
    record.begin(TO_PYETCD, [], {})

    record = read_replacement(tmp_path)
    assert record.record_addresses(cluster("b")), "the removal of member a must change the endpoints"
    assert not record.record_addresses(cluster("b"))
    (left,), remaining = make_address("a").client_urls, list(make_address("b").client_urls)
    for known in ([], [named], [left], ["node-1:2379"]):
        assert record.resolve_endpoints(known) == remaining
    with pytest.raises(MigrateError, match="http://copy:2379 is not an address of the cluster"):
        record.resolve_endpoints([named, "http://copy:2379"])


def test_learner_url_is_excluded_from_the_saved_cluster_endpoints(tmp_path: Path) -> None:
    """A learner does not serve the member list."""
    view = cluster("ab")
    record = ReplacementState(tmp_path / NAME)
    record.record_addresses(replace(view, members=(replace(view.members[0], is_learner=True), view.members[1])))
    assert record.resolve_endpoints([]) == list(make_address("b").client_urls)


def test_replacement_after_a_rollback_reuses_the_recorded_member_addresses(tmp_path: Path) -> None:
    """The pairs are recorded so that the pyetcd members keep the addresses that they inherited."""
    there = [MemberPair(8, make_address("a"), make_address("p")), MemberPair(9, make_address("b"), make_address("r"))]
    record, view = ReplacementState(tmp_path / NAME, TO_UPSTREAM), cluster("pr")
    record.pairs = reverse_pairs(view, there)
    given = [f"{name}={make_address(name).client_urls[0]},{make_address(name).peer_urls[0]}" for name in "pr"]
    again = resolve_pairs(record, TO_PYETCD, view, given)
    assert [(each.old.name, each.joins.name, each.is_idle) for each in again] == [("a", "p", True), ("b", "r", True)]
