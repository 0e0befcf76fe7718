"""The state file that identifies a cluster between the commands of a rolling replacement."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.replace.cluster_view import Exchange
from pyetcd.migrate.replace.member_pairs import turned_round
from pyetcd.migrate.replace.state_file import NAME, TO_OFFICIAL, TO_OURS, ReplaceRecord, exchanges_for, read_replacement

from tests.migrate.replace.fake_cluster import cluster, place


def test_state_file_accepts_only_known_addresses_of_the_cluster(tmp_path: Path) -> None:
    """A copy of a cluster has the same IDs, so a wrong address would cause the copy's members to be replaced."""
    record = ReplaceRecord(tmp_path / NAME)
    named = "http://node-1:2379"
    assert record.way_in([named]) == [named]
    record.saw(cluster("ab"), [named])
    record.begin(TO_OURS, [], {})

    record = read_replacement(tmp_path)
    assert record.saw(cluster("b")), "the removal of member a must change the endpoints"
    assert not record.saw(cluster("b"))
    (left,), remaining = place("a").client_urls, list(place("b").client_urls)
    for known in ([], [named], [left], ["node-1:2379"]):
        assert record.way_in(known) == remaining
    with pytest.raises(MigrateError, match="http://copy:2379 is not an address of the cluster"):
        record.way_in([named, "http://copy:2379"])


def test_learner_is_not_used_as_endpoint(tmp_path: Path) -> None:
    """A learner does not serve the member list."""
    view = cluster("ab")
    record = ReplaceRecord(tmp_path / NAME)
    record.saw(replace(view, members=(replace(view.members[0], is_learner=True), view.members[1])))
    assert record.way_in([]) == list(place("b").client_urls)


def test_restart_after_rollback_reuses_recorded_member_pairs(tmp_path: Path) -> None:
    """The pairs are recorded so that the pyetcd members keep the addresses that they inherited."""
    there = [Exchange(8, place("a"), place("p")), Exchange(9, place("b"), place("r"))]
    record, view = ReplaceRecord(tmp_path / NAME, TO_OFFICIAL), cluster("pr")
    record.exchanges = turned_round(view, there)
    given = [f"{name}={place(name).client_urls[0]},{place(name).peer_urls[0]}" for name in "pr"]
    again = exchanges_for(record, TO_OURS, view, given)
    assert [(each.old.name, each.joins.name, each.rests) for each in again] == [("a", "p", True), ("b", "r", True)]
