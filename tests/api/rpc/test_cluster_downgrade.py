"""Downgrade and MoveLeader requests, and the resulting cluster versions (docs/protocol/maintenance.md)."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.api.rpc.downgrade import CANCEL, ENABLE, VALIDATE, DowngradeService
from pyetcd.api.rpc.move_leader import LeadershipService
from pyetcd.base.cluster_version import ClusterVersion
from pyetcd.consensus.raft.engine import Role
from pyetcd.member.version_monitor import PERIOD, STORAGE_VERSION, VersionMonitor
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.watch_member import WatchMember
from tests.member.stepped import MEMBER_ID

WRONG_FORMAT = (Code.INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format")
WRONG_TARGET = (Code.INVALID_ARGUMENT, "etcdserver: invalid downgrade target version")
IN_PROGRESS = (Code.FAILED_PRECONDITION, "etcdserver: cluster has a downgrade job in progress")
BAD_TRANSFEREE = (Code.FAILED_PRECONDITION, "etcdserver: bad leader transferee")


class Versioned(WatchMember):
    def __init__(self) -> None:
        super().__init__()
        self.build()
        self.versions.update(lambda error: None)
        self.world.settle()
        self.versions.start()

    def build(self) -> None:
        self.service = DowngradeService(self.member)
        self.versions = VersionMonitor(self.member, ClusterVersion(3, 7), lambda heard: heard(None))

    def downgrade(self, action: int, version: str = "") -> Any:
        """Send a Downgrade request. Return the version in the response, or the (code, message) status of a failure."""
        request = rpc.DowngradeRequest(action=action, version=version)  # type: ignore[arg-type]
        answer = self.unary(self.service.downgrade, request, rpc.DowngradeResponse)
        return answer if isinstance(answer, tuple) else answer.version

    def known(self) -> tuple[str, str]:
        """Return the cluster version and the storage version."""
        stored = self.member.backend.get(Bucket.META, STORAGE_VERSION)
        return self.member.membership.version, (stored or b"").decode()


def test_downgrade_lowers_the_cluster_version_until_the_downgrade_is_canceled() -> None:
    served = Versioned()
    assert served.known() == ("3.7.0", "3.7.0")
    assert served.downgrade(VALIDATE, "3.6") == "3.7"
    assert served.downgrade(ENABLE, "3.6.5") == "3.7"
    assert served.downgrade(ENABLE, "3.6") == IN_PROGRESS
    assert served.downgrade(VALIDATE, "3.6") == IN_PROGRESS
    assert served.known() == ("3.7.0", "3.7.0")
    served.elapse(PERIOD)
    assert served.known() == ("3.6.0", "3.6.0")
    assert served.downgrade(VALIDATE, "3.6") == WRONG_TARGET
    before = served.member.applied_index
    served.elapse(3 * PERIOD)
    assert served.member.applied_index == before
    assert served.downgrade(CANCEL) == "3.6"
    served.elapse(PERIOD)
    assert served.known() == ("3.7.0", "3.7.0")
    assert served.member.backend.get(Bucket.CLUSTER, b"downgrade") == b'{"target-version":"","enabled":false}'


def test_enabled_downgrade_survives_a_restart() -> None:
    served = Versioned()
    served.downgrade(ENABLE, "3.6")
    served.elapse(PERIOD)
    served.world.restart()
    served.member = served.world.member
    served.world.elect()
    served.build()
    heard: list[object] = []
    before = served.member.applied_index
    served.versions.update(heard.append)
    assert (heard, served.known(), served.member.applied_index) == ([None], ("3.6.0", "3.6.0"), before)
    assert served.member.membership.downgrade.enabled


def test_rejected_downgrade_request_writes_no_entry() -> None:
    served = Versioned()
    before = served.member.applied_index
    assert served.downgrade(VALIDATE) == served.downgrade(ENABLE, "x") == WRONG_FORMAT
    assert served.downgrade(ENABLE, "3.5") == served.downgrade(VALIDATE, "3.7") == WRONG_TARGET
    assert served.downgrade(3, "3.6") == (Code.UNKNOWN, "etcdserver: unknown method")
    assert served.downgrade(CANCEL, "junk") == "3.7"
    assert served.member.applied_index == before


def test_downgrade_is_rejected_before_the_cluster_version_is_set() -> None:
    served = Versioned()
    served.member.membership.version = ""
    unknown = (Code.FAILED_PRECONDITION, "etcdserver: cluster version not found during downgrade")
    assert served.downgrade(VALIDATE, "3.6") == served.downgrade(ENABLE, "3.6") == unknown


def test_cluster_version_does_not_change_while_a_member_is_unreachable() -> None:
    served = Versioned()
    served.downgrade(ENABLE, "3.6")
    served.member.membership.add(MemberInfo(7, ("http://l:1",), is_learner=True))
    served.elapse(2 * PERIOD)
    assert served.known() == ("3.7.0", "3.7.0")


def test_stopped_version_monitor_does_not_change_the_cluster_version() -> None:
    served = Versioned()
    served.versions.stop()
    served.downgrade(ENABLE, "3.6")
    served.elapse(2 * PERIOD)
    assert served.known() == ("3.7.0", "3.7.0")


@pytest.mark.parametrize(("target", "status"), [(MEMBER_ID, (0, "")), (0, BAD_TRANSFEREE), (7, BAD_TRANSFEREE)])
def test_move_leader_accepts_only_a_voting_member_as_target(target: int, status: tuple[int, str]) -> None:
    served = WatchMember()
    served.member.membership.add(MemberInfo(7, ("http://l:1",), is_learner=True))
    service = LeadershipService(served.member)
    request = rpc.MoveLeaderRequest(targetID=target)
    answer = served.unary(service.move_leader, request, rpc.MoveLeaderResponse)
    assert (answer if isinstance(answer, tuple) else (0, "")) == status


def test_move_leader_on_a_follower_fails_with_not_leader() -> None:
    served = WatchMember()
    served.member.engine.role = Role.FOLLOWER  # type: ignore[misc]
    request = rpc.MoveLeaderRequest(targetID=MEMBER_ID)
    answer = served.unary(LeadershipService(served.member).move_leader, request, rpc.MoveLeaderResponse)
    assert answer == (Code.FAILED_PRECONDITION, "etcdserver: not leader")
