"""The log lines, counters and waits that depend on other members are tested with a simulated clock."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from pyetcd.api.rpc.cluster import ClusterService
from pyetcd.api.rpc.learner_promotion import promote
from pyetcd.base.cluster_version import ClusterVersion, Downgrade
from pyetcd.errors import LeaderChanged, LearnerNotReady, MemberNotFound, Timeout
from pyetcd.member.linearizable_reads import PendingReads
from pyetcd.member.member import Member
from pyetcd.member.version_monitor import VersionMonitor
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.corruption.peer_hashes import PeerHash, compare_compaction_hashes, inconsistent_members
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.hashes import HashResult
from tests.api.rpc.recorded_call import RecordedCall
from tests.member.stepped import MEMBER_ID, World
from tests.recorded_log import RecordedLog

NOT_CONNECTED = "local member has not been connected to {} peers, reconfigure breaks active quorum"


def elected() -> tuple[World, Member, RecordedLog]:
    world, log = World(), RecordedLog()
    world.elect()
    world.member.log = log
    return world, world.member, log


def test_cluster_version_changes_are_logged() -> None:
    world, member, log = elected()
    monitor = VersionMonitor(member, ClusterVersion(3, 7), lambda heard: heard([]))
    monitor.update(lambda error: None)
    world.settle()
    assert [text for _, text in log.lines] == [
        "setting up initial cluster version using v3 API",
        "set initial cluster version",
        "enabled capabilities for version",
        "updated storage version",
    ]
    log.lines.clear()
    member.membership.set_downgrade(Downgrade(True, "3.6.0"))
    monitor.update(lambda error: None)
    world.settle()
    assert [text for _, text in log.lines] == [
        "updating cluster version using v3 API",
        "updated cluster version",
        "enabled capabilities for version",
        "cluster version differs from storage version.",
        "updated storage version",
        "The server is ready to downgrade",
    ]
    assert log.lines["info", "updated cluster version"].items() >= {"from": "3.7", "to": "3.6"}.items()


@pytest.mark.parametrize(
    ("action", "name", "reason"),
    [
        ("add", "", "not enough healthy members"),
        ("remove", "", "not enough healthy members"),
        ("add", "started", NOT_CONNECTED.format("majority")),
        ("remove", "started", NOT_CONNECTED.format("all")),
    ],
)
def test_rejection_of_a_membership_change_that_would_break_the_quorum_is_logged(
    action: str, name: str, reason: str
) -> None:
    _, member, log = elected()
    for id in (2, 3):
        member.membership.add(MemberInfo(id, (f"http://m{id}:1",), name))
    service = ClusterService(member, lambda urls, learner: MemberInfo(4, tuple(urls)), strict=True)
    call: Any = RecordedCall(rpc.MemberAddResponse)
    if action == "add":
        service.member_add(call, rpc.MemberAddRequest(peerURLs=["http://m4:1"]).SerializeToString())
    else:
        service.member_remove(call, rpc.MemberRemoveRequest(ID=MEMBER_ID).SerializeToString())
    assert list(log.lines) == [("warn", f"rejecting member {action} request; {reason}")]


@pytest.mark.parametrize(("is_added", "refusal"), [(True, LearnerNotReady), (False, MemberNotFound)])
def test_leader_applies_pending_entries_before_it_rejects_promotion_of_an_unknown_learner(
    is_added: bool, refusal: type[Exception]
) -> None:
    world, member, _ = elected()
    member.reads = PendingReads(member.consensus, world.loop, 7.0)
    results: list[object] = []
    call: Any = RecordedCall(rpc.MemberPromoteResponse)
    promote(member, 2, results.append, call, strict=True)
    assert results == []
    if is_added:
        member.membership.add(MemberInfo(2, ("http://m2:1",), is_learner=True))
    world.settle()
    assert [type(result) for result in results] == [refusal]


def test_reads_that_fail_or_time_out_are_counted() -> None:
    world, member, log = elected()
    # The member is not connected to this object, so no response arrives.
    reads = PendingReads(member.consensus, world.loop, 7.0, log)
    errors: list[object] = []
    add = partial(reads.add, errors.append, None)
    add()
    reads.leader_changed()
    assert (reads.failed, reads.slow) == (1, 0)
    add()
    for _ in range(80):
        world.loop.advance(0.1)
    assert (reads.failed, reads.slow) == (1, 1)
    assert [type(error) for error in errors] == [LeaderChanged, Timeout]


def test_hash_mismatches_are_logged() -> None:
    log: Any = RecordedLog()
    own = HashResult(hash=7, compact_revision=3, hash_revision=5)
    peers = {2: PeerHash(7, 3, 5), 3: PeerHash(8, 3, 5)}
    assert list(inconsistent_members(own, own, 5, peers, log)) == [3]
    assert compare_compaction_hashes(1, own, peers, log).corrupt == (3,)
    assert list(log.lines) == [
        ("warn", "same compact revision then hashes must match"),
        ("error", "Detected compaction hash mismatch"),
    ]
