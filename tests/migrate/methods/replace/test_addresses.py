"""The client listen addresses of old members are read from their command lines."""

from __future__ import annotations

import pytest
from pyetcd.migrate.methods.replace.listen_addresses import parse_url_flag, with_listen_urls
from pyetcd.migrate.methods.replace.member_pairing import NO_ADDRESS
from pyetcd.migrate.methods.replace.membership_model import MemberPair, MemberView

from tests.migrate.methods.replace.fake_cluster import cluster, make_address

FLAG = "listen-client-urls"


@pytest.mark.parametrize(
    ("words", "urls"),
    [
        (
            ["etcd", "--listen-client-urls=https://10.0.0.4:1,https://127.0.0.1:1"],
            "https://10.0.0.4:1 https://127.0.0.1:1",
        ),
        (["etcd", "-listen-client-urls", "http://localhost:1/", "--name=a"], "http://127.0.0.1:1"),
        (["etcd", "--listen-client-urls=http://a:1", "--listen-client-urls=http://b:1"], "http://b:1"),
        (["etcd", "--listen-client-urls=unix://a:1,http://b:1"], "http://b:1"),
        (["etcd", "--name", "listen-client-urls", "--config-file=x"], ""),
        (["etcd", "--listen-client-urls"], ""),
        ([], ""),
    ],
)
def test_listen_urls_flag_is_parsed_as_etcd_parses_it(words: list[str], urls: str) -> None:
    assert parse_url_flag(words, FLAG) == tuple(urls.split())


def test_replacement_reads_the_listen_urls_of_old_members_from_member_command_lines() -> None:
    """Member a is still present. Only p knows the addresses of the removed member c. Member b is already recorded."""
    told = {
        "a": ["etcd", "--listen-client-urls=http://127.0.0.1:1"],
        "p": ["pyetcd", "--inherited-client-urls=http://127.0.0.1:3", "--inherited-from=http://c:2380"],
    }

    def command_of(member: MemberView) -> list[str]:
        return told[member.name]

    there = [
        MemberPair(1, make_address("a"), make_address("q")),
        MemberPair(0, NO_ADDRESS, make_address("p")),
        MemberPair(0, make_address("b"), make_address("r")),
    ]
    first, second, third = with_listen_urls(there, cluster("ap"), command_of)
    assert first.old.listen_urls == ("http://127.0.0.1:1",)
    assert (second.old.peer_urls, second.old.listen_urls) == (("http://c:2380",), ("http://127.0.0.1:3",))
    assert third == there[2]
