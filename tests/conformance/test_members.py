"""Three-member clusters of etcd and pyetcd get the same requests on any member, and the same member kills.

``pyetcd conformance duel --members 3`` runs a longer version.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from pyetcd.conformance.cli import main
from pyetcd.conformance.differential.compare_servers import parse_lines
from pyetcd.conformance.targets.multi_node_cluster import is_served_locally

from tests.conformance.server_commands import SMALL_CACHE, pyetcd_command
from tests.upstream_tools import require_raft_extension, require_tool


@pytest.fixture(autouse=True)
def engine() -> None:
    require_raft_extension()


def duel_against_etcd(*arguments: str) -> int:
    official = f"{require_tool('etcd')} --log-level=error --unsafe-no-fsync"
    return main(
        ["duel", "--reference", official, "--endpoint", pyetcd_command(SMALL_CACHE), "--members", "3", *arguments]
    )


@pytest.mark.parametrize(
    ("line", "alone"),
    [
        ('KV.Txn compare { key: "k" }', True),
        ('KV.Range key: "k" serializable: true', True),
        ("KV.Range raw 0a016b3801", True),
        ("Lease.LeaseLeases", True),
        ('KV.Put [token=$R] key: "k"', True),
        ('KV.Txn success { request_range { key: "k" } }', False),
        ('KV.Range key: "k"', False),
    ],
)
def test_requests_that_a_member_can_answer_without_the_leader_are_classified_as_local(line: str, alone: bool) -> None:
    assert is_served_locally(*parse_lines([line])) is alone


@pytest.mark.all  # test_pyetcd.py runs random requests on a single node.
def test_three_member_cluster_gives_the_same_responses_as_etcd_to_random_requests(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = duel_against_etcd("--seed", "1", "--steps", "500", "--shrink", "10", "--save", str(tmp_path))
    assert code == 0, "\n".join([capsys.readouterr().err, *(each.read_text() for each in tmp_path.iterdir())])


@pytest.mark.all
@pytest.mark.parametrize(
    "names",
    [
        "lease/leases watch/compacted",
        "txn/shapes lock/lock_waiting election/election traps/07*",
    ],
)
def test_responses_match_etcd_when_each_request_goes_to_a_random_member(
    names: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """These are some of the single-node cases. ``make duel`` runs all of them."""
    code = duel_against_etcd(*(argument for name in names.split() for argument in ("--cases", name)))
    assert code == 0, capsys.readouterr().err


def test_differential_test_fails_when_members_do_not_start(capsys: pytest.CaptureFixture[str]) -> None:
    official, case = f"{require_tool('etcd')} --log-level=error", ("--cases", "kv/compact")
    only_alone = f"""sh -c 'case "$*" in *--name=member-*) exit 1;; esac; exec {official} "$@"' sh"""
    assert main(["duel", "--reference", official, "--endpoint", only_alone, "--members", "3", *case]) == 2
    assert "did not start or had no leader: kv/compact" in capsys.readouterr().err
