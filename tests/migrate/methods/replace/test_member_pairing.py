"""Pairing old members with their replacements: from flags, from the cluster's state, and for a rollback."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.member_pairing import (
    correct_pairs,
    pair_as_dict,
    pair_from_dict,
    pair_members,
    parse_address,
    parse_addresses,
    reverse_pairs,
)
from pyetcd.migrate.methods.replace.membership_model import MemberAddress, MemberPair

from tests.migrate.methods.replace.fake_cluster import cluster, make_address, member


def test_new_member_argument_is_parsed_into_a_name_and_client_and_peer_urls() -> None:
    assert parse_address("p=http://h:1,http://h:2/") == MemberAddress("p", ("http://h:1",), ("http://h:2",))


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
def test_error_for_an_invalid_member_address_shows_an_example_of_a_valid_address(text: str) -> None:
    with pytest.raises(MigrateError, match=r"expected NAME=CLIENT_URL,PEER_URL, for example"):
        parse_address(text)


def test_new_member_replaces_old_member_on_same_host() -> None:
    view = cluster("abc")
    hosts = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
    view = replace(
        view, members=tuple(member(each.id, make_address(each.name, hosts[each.name])) for each in view.members)
    )
    places = [make_address("p", "10.0.0.3"), make_address("q", "10.0.0.1"), make_address("r", "10.0.0.2")]
    assert [(each.old.name, each.joins.name) for each in pair_members(view, places)] == [
        ("c", "p"),
        ("a", "q"),
        ("b", "r"),
    ]


def test_old_member_is_paired_with_the_new_member_on_the_same_host_if_there_is_one() -> None:
    view = cluster("abc")
    hosts = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
    view = replace(
        view, members=tuple(member(each.id, make_address(each.name, hosts[each.name])) for each in view.members)
    )
    places = [make_address("p", "10.0.0.9"), make_address("q", "10.0.0.1"), make_address("r", "10.0.0.2")]
    pairs = [(each.old.name, each.joins.name) for each in pair_members(view, places)]
    assert pairs == [("c", "p"), ("a", "q"), ("b", "r")]


def test_mapping_of_old_to_new_members_is_rebuilt_when_the_state_file_is_lost() -> None:
    """Member p has replaced a member, q has joined but its partner is still present, and r has not joined yet."""
    found = pair_members(cluster("bcpq"), [make_address("p"), make_address("q"), make_address("r")])
    assert [(each.old.name, each.joins.name) for each in found] == [("", "p"), ("b", "q"), ("c", "r")]


@pytest.mark.parametrize("names", ["p", "pqrs"])
def test_wrong_number_of_new_members_is_rejected(names: str) -> None:
    with pytest.raises(
        MigrateError, match=r"3 members would leave \(a, b, c\), but . would join; pass one --new for each"
    ):
        pair_members(cluster("abc"), [make_address(name) for name in names])


def test_duplicate_name_or_url_of_new_members_is_rejected() -> None:
    """Otherwise two old members would share one successor, and the second would be removed without a replacement."""
    first, second = "p=http://h:1,http://h:2", "q=http://h:3,http://h:4"
    assert [each.name for each in parse_addresses([first, second])] == ["p", "q"]
    for wrong, twice in (("q=http://h:3,http://h:2", "http://h:2"), ("p=http://h:3,http://h:4", "p")):
        with pytest.raises(MigrateError, match=f"^{twice} appears twice in --new"):
            parse_addresses([first, wrong])


def test_new_member_is_rejected_if_an_existing_member_uses_its_peer_url() -> None:
    with pytest.raises(MigrateError, match=r"the member a already uses .*; choose another port for p"):
        pair_members(cluster("abc"), [replace(make_address("a"), name="p"), make_address("q"), make_address("r")])


def test_mapping_of_old_to_new_members_is_corrected_after_manual_membership_changes() -> None:
    """Member c was removed and added again with a new ID. Member a, which should have stayed, was removed."""
    view = cluster("bcpq")
    there = [
        MemberPair(77, make_address("c"), make_address("r")),
        MemberPair(0, make_address("p"), make_address("a"), stays=True),
    ]
    assert correct_pairs(view, there) == [
        MemberPair(2, make_address("c"), make_address("r")),
        MemberPair(3, make_address("p"), make_address("a")),
    ]
    untouched = [
        MemberPair(1, make_address("b"), make_address("r")),
        MemberPair(0, make_address("x"), make_address("q"), stays=True),
    ]
    assert correct_pairs(view, untouched) == untouched


def test_rollback_replaces_each_new_member_with_the_original_at_its_old_address() -> None:
    """Member p has replaced a, q has joined while b is still present, and c is unchanged."""
    there = [
        MemberPair(1, make_address("a"), make_address("p")),
        MemberPair(2, make_address("b"), make_address("q")),
        MemberPair(3, make_address("c"), make_address("r")),
    ]
    view = cluster("abcpq")
    view = replace(view, members=view.members[1:])
    assert reverse_pairs(view, there) == [
        MemberPair(4, make_address("p"), make_address("a")),
        MemberPair(5, make_address("q"), make_address("b"), stays=True),
        MemberPair(0, make_address("r"), make_address("c"), stays=True),
    ]


def test_old_and_new_member_addresses_round_trip_through_json() -> None:
    for each in (
        MemberPair(1, make_address("a"), make_address("p"), compared=True),
        MemberPair(1, make_address("a"), make_address("b"), stays=True),
    ):
        assert pair_from_dict(json.loads(json.dumps(pair_as_dict(each)))) == each
