"""Member IDs, cluster IDs and the initial cluster (docs/protocol/membership.md#identity)."""

from __future__ import annotations

import pytest

from pyetcd.errors import ConfigError
from pyetcd.operations.config.initial_cluster import (
    added_member_id,
    bootstrap_ids,
    cluster_id,
    format_id,
    format_initial_cluster,
    member_id,
    parse_initial_cluster,
    verify_bootstrap,
)
from pyetcd.operations.config.urls import parse_urls


@pytest.mark.parametrize(
    "url, member, cluster",
    [
        ("http://localhost:2380", 0x8E9E05C52164694D, 0xCDF818194E3A8C32),
        ("http://127.0.0.1:2380", 0xB71F75320DC06A6C, 0x1C45A069F3A1D796),
        ("http://127.0.0.1:23001", 0x643BE4FF286CD88E, 0xB0AE0FA3B5E3F614),
    ],
)
def test_single_node_gets_the_same_member_id_and_cluster_id_as_in_etcd(url: str, member: int, cluster: int) -> None:
    assert member_id([url], "etcd-cluster") == member
    assert cluster_id([member]) == cluster
    assert format_id(member) == f"{member:x}"


def test_member_ids_and_cluster_id_of_a_three_node_cluster_match_etcd() -> None:
    cluster = parse_initial_cluster(",".join(f"n{n}=http://127.0.0.1:{n}2380" for n in (1, 2, 3)))
    ids, together = bootstrap_ids(cluster, "etcd-cluster-1")
    assert ids == {"n1": 0x8211F1D0F64F3269, "n2": 0x91BC3C398FB3C146, "n3": 0xFD422379FDA50E48}
    assert together == 0xEF37AD9DC622A7C4


def test_member_id_does_not_depend_on_the_member_name_or_the_order_of_peer_urls() -> None:
    urls = ["http://b:1", "http://a:2"]
    assert member_id(urls, "t") == member_id(reversed(urls), "t")
    one, _ = bootstrap_ids(parse_initial_cluster("x=http://b:1,x=http://a:2"), "t")
    assert one == {"x": member_id(urls, "t")}


def test_id_of_an_added_member_is_computed_from_the_current_time_instead_of_the_cluster_token() -> None:
    assert added_member_id(["http://a:1"], 1700000000) == member_id(["http://a:1"], "1700000000")


def test_initial_cluster_is_parsed_and_formatted_in_sorted_order() -> None:
    cluster = parse_initial_cluster("b=http://h:2,,a=http://h:9,a=http://h:1,")
    assert {name: [str(url) for url in urls] for name, urls in cluster.items()} == {
        "a": ["http://h:1", "http://h:9"],
        "b": ["http://h:2"],
    }
    assert format_initial_cluster(cluster) == "a=http://h:1,a=http://h:9,b=http://h:2"


def addresses(name: str) -> str:
    return {"etcd.example": "10.0.0.7"}.get(name, name)


@pytest.mark.parametrize(
    "cluster, advertised, text",
    [
        ("x=http://127.0.0.1:2380", "http://127.0.0.1:2380",
         'couldn\'t find local name "default" in the initial cluster configuration'),
        ("default=http://127.0.0.1:2381", "http://localhost:2380",
         "--initial-cluster has default=http://127.0.0.1:2381 but missing from "
         "--initial-advertise-peer-urls=http://localhost:2380 "
         '(resolved urls: "http://localhost:2380" != "http://127.0.0.1:2381")'),
        ("default=http://127.0.0.1:2380,default=http://127.0.0.1:2381", "http://localhost:2380",
         "--initial-cluster has default=http://127.0.0.1:2380,default=http://127.0.0.1:2381 but missing from "
         "--initial-advertise-peer-urls=http://localhost:2380 "
         '(len(["http://localhost:2380"]) != len(["http://127.0.0.1:2380" "http://127.0.0.1:2381"]))'),
        ("default=http://127.0.0.1:2380", "http://127.0.0.1:2380,http://127.0.0.1:2381",
         "--initial-advertise-peer-urls has http://127.0.0.1:2381 but missing from "
         "--initial-cluster=default=http://127.0.0.1:2380,default=http://127.0.0.1:2381"),
        ("default=http://h:1,other=http://h:1", "http://h:1",
         "initial cluster default=http://h:1,other=http://h:1 has duplicate url"),
    ],
)  # fmt: skip
def test_inconsistent_bootstrap_configuration_fails_with_the_etcd_message(
    cluster: str, advertised: str, text: str
) -> None:
    with pytest.raises(ConfigError) as caught:
        verify_bootstrap(parse_initial_cluster(cluster), "default", parse_urls(advertised.split(",")), addresses)
    assert str(caught.value) == text


def test_hostname_in_the_initial_cluster_is_accepted_if_it_resolves_to_the_advertised_ip_address() -> None:
    cluster = parse_initial_cluster("a=http://etcd.example:2380")
    verify_bootstrap(cluster, "a", parse_urls(["http://10.0.0.7:2380"]), addresses)


def test_members_with_identical_ids_are_rejected() -> None:
    with pytest.raises(ConfigError, match="member exists with identical ID"):
        bootstrap_ids(parse_initial_cluster("a=http://h:1,b=http://h:1"), "t")


def test_malformed_initial_cluster_is_rejected() -> None:
    with pytest.raises(ConfigError, match="error setting up initial cluster: URL scheme must be"):
        parse_initial_cluster("default")
