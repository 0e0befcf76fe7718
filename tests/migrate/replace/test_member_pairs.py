"""Pairing old members with their replacements: from flags, from the cluster's state, and for a rollback."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.replace.cluster_view import Exchange, MemberAddress
from pyetcd.migrate.replace.member_pairs import (
    corrected,
    exchange_as_dict,
    exchange_from_dict,
    exchanges_of,
    parse_place,
    parse_places,
    turned_round,
)

from tests.migrate.replace.fake_cluster import cluster, member, place


def test_member_address_is_parsed_into_name_and_two_urls() -> None:
    assert parse_place("p=http://h:1,http://h:2/") == MemberAddress("p", ("http://h:1",), ("http://h:2",))


@pytest.mark.parametrize(
    "text",
    [
        "",
        "p",
        "p=http://h:1",
        "=http://h:1,http://h:2",
        "p=h:1,h:2",
        "p=http://h,http://h:2",
        "p=http://h:x,http://h:2",
    ],
)
def test_invalid_member_address_is_rejected_with_an_example(text: str) -> None:
    with pytest.raises(MigrateError, match=r"expected NAME=CLIENT_URL,PEER_URL, for example"):
        parse_place(text)


def test_new_member_replaces_old_member_on_same_host() -> None:
    view = cluster("abc")
    hosts = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
    view = replace(view, members=tuple(member(each.id, place(each.name, hosts[each.name])) for each in view.members))
    places = [place("p", "10.0.0.3"), place("q", "10.0.0.1"), place("r", "10.0.0.2")]
    assert [(each.old.name, each.joins.name) for each in exchanges_of(view, places)] == [
        ("c", "p"),
        ("a", "q"),
        ("b", "r"),
    ]


def test_pairs_are_rebuilt_from_cluster_when_state_file_is_lost() -> None:
    """Member p has replaced a member, q has joined but its partner is still present, and r has not joined yet."""
    found = exchanges_of(cluster("bcpq"), [place("p"), place("q"), place("r")])
    assert [(each.old.name, each.joins.name) for each in found] == [("", "p"), ("b", "q"), ("c", "r")]


@pytest.mark.parametrize("names", ["p", "pqrs"])
def test_wrong_number_of_new_members_is_rejected(names: str) -> None:
    with pytest.raises(
        MigrateError, match=r"3 members would leave \(a, b, c\), but . would join; pass one --new for each"
    ):
        exchanges_of(cluster("abc"), [place(name) for name in names])


def test_duplicate_name_or_url_of_new_members_is_rejected() -> None:
    """Otherwise two old members would share one successor, and the second would be removed without a replacement."""
    first, second = "p=http://h:1,http://h:2", "q=http://h:3,http://h:4"
    assert [each.name for each in parse_places([first, second])] == ["p", "q"]
    for wrong, twice in (("q=http://h:3,http://h:2", "http://h:2"), ("p=http://h:3,http://h:4", "p")):
        with pytest.raises(MigrateError, match=f"^{twice} appears twice in --new"):
            parse_places([first, wrong])


def test_address_of_existing_member_is_rejected() -> None:
    with pytest.raises(MigrateError, match=r"the member a already uses .*; choose another port for p"):
        exchanges_of(cluster("abc"), [replace(place("a"), name="p"), place("q"), place("r")])


def test_pairs_are_corrected_after_manual_membership_changes() -> None:
    """Member c was removed and added again with a new ID. Member a, which should have stayed, was removed."""
    view = cluster("bcpq")
    there = [Exchange(77, place("c"), place("r")), Exchange(0, place("p"), place("a"), stays=True)]
    assert corrected(view, there) == [Exchange(2, place("c"), place("r")), Exchange(3, place("p"), place("a"))]
    untouched = [Exchange(1, place("b"), place("r")), Exchange(0, place("x"), place("q"), stays=True)]
    assert corrected(view, untouched) == untouched


def test_rollback_returns_members_to_their_original_addresses() -> None:
    """Member p has replaced a, q has joined while b is still present, and c is unchanged."""
    there = [
        Exchange(1, place("a"), place("p")),
        Exchange(2, place("b"), place("q")),
        Exchange(3, place("c"), place("r")),
    ]
    view = cluster("abcpq")
    view = replace(view, members=view.members[1:])
    assert turned_round(view, there) == [
        Exchange(4, place("p"), place("a")),
        Exchange(5, place("q"), place("b"), stays=True),
        Exchange(0, place("r"), place("c"), stays=True),
    ]


def test_member_pair_round_trips_through_json() -> None:
    for each in (Exchange(1, place("a"), place("p"), compared=True), Exchange(1, place("a"), place("b"), stays=True)):
        assert exchange_from_dict(json.loads(json.dumps(exchange_as_dict(each)))) == each
