"""Unmodified etcdctl 3.7.1 prints the same output for upstream etcd and for pyetcd.

Each command runs on both servers in the same order, so revisions, Raft indexes and IDs are compared directly.
"""

from __future__ import annotations

import json

import pytest

from tests.e2e.transcript import Background, Pair, Side
from tests.servers import UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool


@pytest.fixture(scope="module")
def pair(official: Server, ours: Server) -> Pair:
    require_tool("etcdctl")
    return Pair(official, ours)


@pytest.fixture
def new_pair(tmp_path):
    """Return two servers that no other test has used."""
    require_tool("etcdctl")
    with (
        Server(UPSTREAM_ETCD, tmp_path / "official") as official,
        Server(command_under_test(), tmp_path / "ours") as ours,
    ):
        yield Pair(official, ours)


def revision_of(pair: Pair) -> int:
    """Return the current revision, which must be the same on both servers."""
    return int(json.loads(pair.same("get", "no-such-key", "-w", "json"))["header"]["revision"])


FORMATS = ("simple", "json", "fields", "protobuf")


def test_put_and_get_match_etcd_in_every_format(pair: Pair) -> None:
    assert pair.same("put", "foo", "bar") == "OK\n"
    pair.same("put", "foo", "bar2", "--prev-kv", "-w", "json")
    pair.same("put", "foo1", "one")
    pair.same("put", "foo2", "", "-w", "json")
    pair.same("put", "foo3", "--", "-starts with a dash")
    for form in FORMATS:
        pair.same("get", "foo", "-w", form)
        pair.same("get", "foo", "--prefix", "-w", form)
    pair.same("get", "foo", "--prefix", "-w", "json", "--hex")
    pair.same("get", "foo", "--prefix", "-w", "table", status=4)


def test_etcdctl_get_prints_the_same_output_for_pyetcd_and_etcd_with_various_options(pair: Pair) -> None:
    for key in ("opt/a", "opt/b", "opt/c", "opt/d"):
        pair.same("put", key, key.upper())
    pair.same("put", "opt/a", "again")
    for options in (
        ["--limit=2"],
        ["--order=DESCEND"],
        ["--sort-by=MODIFY", "--order=DESCEND"],
        ["--sort-by=VERSION", "--order=ASCEND"],
        ["--sort-by=VALUE"],
        ["--keys-only"],
        ["--consistency=s"],
        ["--rev=5"],
        ["--min-mod-rev=3", "--max-mod-rev=8"],
        ["--min-create-rev=4", "--max-create-rev=7"],
    ):
        pair.same("get", "opt/", "--prefix", "-w", "json", *options)
    pair.same("get", "opt/", "--prefix", "--count-only", "-w", "fields")
    pair.same("get", "opt/", "--prefix", "--print-value-only")
    pair.same("get", "opt/b", "opt/d", "-w", "json")
    pair.same("get", "opt/c", "--from-key", "-w", "json")
    pair.same("get", "absent", "-w", "json")
    pair.same("get", "foo", "--rev=4000", status=1)


def test_put_errors_match_etcd(pair: Pair) -> None:
    pair.same("put", "new", "--ignore-value", "--lease=1234", status=1)
    pair.same("put", "new", "value", "--lease=1234", status=1)
    pair.same("put", "never-there", "value", "--ignore-lease", status=1)
    pair.same("put", "", "value", status=1)


def test_deleting_a_key_or_a_prefix_prints_the_same_output_as_on_etcd(pair: Pair) -> None:
    for key in ("del/a", "del/b", "del/c"):
        pair.same("put", key, "x")
    assert pair.same("del", "del/a") == "1\n"
    assert pair.same("del", "del/a") == "0\n"
    pair.same("del", "del/", "--prefix", "--prev-kv", "-w", "json")
    pair.same("put", "del/d", "y")
    pair.same("del", "del/d", "--prev-kv")


def test_interactive_txn_matches_etcd(pair: Pair) -> None:
    pair.same("put", "txn/a", "1")
    script = 'value("txn/a") = "1"\nversion("txn/b") = "0"\n\nput txn/b "made here"\nget txn/a\n\nput txn/c no\n\n'
    pair.same("txn", "-i", stdin=script)
    assert "FAILURE" in pair.same("txn", "-i", stdin=script)
    for form in ("json", "fields", "protobuf"):
        pair.same("txn", "-w", form, stdin='mod("txn/a") > "0"\n\nget txn/ txn0\ndel txn/b\nput txn/d 4\n\n\n')
        pair.same("txn", "-w", form, stdin='create("txn/zzz") < "0"\n\n\nget txn/ --prefix --keys-only\n\n')
    pair.same("txn", stdin="\nput twice 1\nput twice 2\n\n\n", status=1)


def watched(pair: Pair, lines: int, *arguments: str, then: list[str] | None = None, more: int = 0) -> list[str]:
    """Return the first ``lines`` lines of a watch, and ``more`` further lines after running the command ``then``.

    Both servers must produce the same output.
    """

    def watch(side: Side) -> list[str]:
        with Background(side, "watch", *arguments) as running:
            running.wait_for(lines)
            if then:
                assert side.run(*then).status == 0
                running.wait_for(lines + more)
            return running.stop()[1]

    expected, got = pair.both(watch)
    assert got == expected
    assert len(expected) == lines + more, expected
    return expected


def test_watch_from_a_past_revision_prints_the_same_events_as_on_etcd(new_pair: Pair) -> None:
    """The watch starts at revision 1, so this test needs servers that no other test has compacted."""
    pair = new_pair
    pair.same("put", "hist/a", "1")
    pair.same("put", "hist/a", "2")
    pair.same("del", "hist/a")
    pair.same("put", "hist/b", "3")
    first = watched(pair, 9, "hist/a", "--rev=1")
    assert first == ["PUT\n", "hist/a\n", "1\n", "PUT\n", "hist/a\n", "2\n", "DELETE\n", "hist/a\n", "\n"]
    watched(pair, 12, "hist/", "--prefix", "--rev=1", then=["put", "hist/c", "4"], more=3)
    delete = ["del", "hist/", "--prefix"]
    watched(pair, 1, "hist/", "--prefix", "--rev=1", "--prev-kv", "-w", "json", then=delete, more=1)


def test_watch_of_a_compacted_revision_is_cancelled(pair: Pair) -> None:
    for value in "123":
        pair.same("put", "compacted", value)
    revision = revision_of(pair)
    assert pair.same("compaction", str(revision)) == f"compacted revision {revision}\n"
    pair.same("compaction", str(revision), status=1)
    pair.same("compaction", "100000", status=1)
    pair.same("get", "compacted", "--rev=2", status=1)
    pair.same("watch", "compacted", "--rev=2", status=5)
    pair.same("put", "compacted", "4")
    pair.same("compaction", str(revision + 1), "--physical")
    pair.same("get", "compacted", f"--rev={revision + 1}", "-w", "json")


def test_member_list_matches_etcd(pair: Pair) -> None:
    for form in ("simple", "table", "json", "fields", "protobuf"):
        pair.same("member", "list", "-w", form)
    pair.same("member", "list", "--hex", "-w", "json")


def test_endpoint_status_and_health_match_etcd(new_pair: Pair) -> None:
    """A contended lock leaves a varying number of log entries, so this test needs new servers."""
    pair = new_pair
    pair.same("put", "key", "value")
    for form in ("simple", "table", "json", "fields"):
        pair.same("endpoint", "status", "-w", form)
    pair.same("endpoint", "health")
    pair.same("endpoint", "health", "-w", "json")


def test_endpoint_hashkv_matches_etcd(new_pair: Pair) -> None:
    """Lease IDs are random and are hashed with their keys, so this test needs new servers."""
    pair = new_pair
    pair.same("put", "deleted", "1")
    pair.same("del", "deleted")
    pair.same("put", "hashed", "1")
    pair.same("put", "hashed", "2")
    pair.same("endpoint", "hashkv")
    pair.same("endpoint", "hashkv", "-w", "json")
    pair.same("endpoint", "hashkv", f"--rev={revision_of(pair) - 1}", "-w", "json")


def test_lease_commands_match_etcd(pair: Pair) -> None:
    pair.grant("one", 300)
    pair.grant("two", 1000)
    pair.same("put", "leased/a", "x", "--lease={one}")
    pair.same("put", "leased/b", "y", "--lease={one}")
    pair.same("put", "leased/c", "z", "--lease={two}")
    pair.same("put", "leased/c", "z2", "--ignore-lease")
    pair.same("get", "leased/", "--prefix", "-w", "json")
    pair.same("lease", "timetolive", "{one}", "--keys")
    pair.same("lease", "timetolive", "{one}", "-w", "json")
    pair.same("lease", "list")
    pair.same("lease", "list", "-w", "json")
    pair.same("lease", "keep-alive", "--once", "{one}")
    pair.same("lease", "keep-alive", "--once", "1234abcd", status=2)
    pair.same("lease", "revoke", "{one}")
    pair.same("lease", "revoke", "{one}", status=1)
    pair.same("lease", "timetolive", "{one}")
    pair.same("get", "leased/", "--prefix", "-w", "json")
    pair.same("lease", "revoke", "{two}", "-w", "json")


def test_continuous_lease_keep_alive_matches_etcd(pair: Pair) -> None:
    pair.grant("alive", 12)

    def keep(side: Side) -> list[str]:
        with Background(side, "lease", "keep-alive", "{alive}") as running:
            return running.wait_for(2)

    expected, got = pair.both(keep)
    assert got == expected
    assert expected == ["lease LEASE-alive keepalived with TTL(12)\n"] * 2
    pair.same("lease", "revoke", "{alive}")


def test_an_expired_lease_deletes_its_keys_in_one_revision(pair: Pair) -> None:
    pair.grant("short", 12)  # long enough for the following requests on a busy machine
    pair.same("put", "short/a", "1", "--lease={short}")
    pair.same("put", "short/b", "2", "--lease={short}")
    revision = revision_of(pair)
    events = watched(pair, 12, "short/", "--prefix", f"--rev={revision - 1}")
    assert events[6:] == ["DELETE\n", "short/a\n", "\n", "DELETE\n", "short/b\n", "\n"]
    pair.same("get", "short/", "--prefix", "-w", "json")


def test_etcdctl_lock_behaves_the_same_with_pyetcd_and_etcd(pair: Pair) -> None:
    pair.same("lock", "mylock", "echo", "held")
    assert "mylock/LEASE" in pair.same("lock", "mylock", "printenv", "ETCD_LOCK_KEY")

    def contend(side: Side) -> tuple[list[str], list[str], int]:
        with Background(side, "lock", "contended") as first:
            held = first.wait_for(1)
            with Background(side, "lock", "contended") as second:
                first.stop()
                passed = second.wait_for(1)
                return held, passed, second.stop()[0]

    expected, got = pair.both(contend)
    assert got == expected
    assert expected[0] == expected[1] == ["contended/LEASE\n"]


def test_etcdctl_elect_behaves_the_same_with_pyetcd_and_etcd(pair: Pair) -> None:
    def campaign(side: Side) -> tuple[list[str], list[str], int]:
        with Background(side, "elect", "myelection", "proposal one") as leader:
            won = leader.wait_for(2)
            with Background(side, "elect", "--listen", "myelection") as listener:
                seen = listener.wait_for(2)
                listener.stop()
            return won, seen, leader.stop()[0]

    expected, got = pair.both(campaign)
    assert got == expected
    assert expected[0] == ["myelection/LEASE\n", "proposal one\n"]


def test_alarm_list_and_defrag_match_etcd(pair: Pair) -> None:
    pair.same("alarm", "list")
    pair.same("alarm", "list", "-w", "json")
    pair.same("defrag")
