"""The Cluster service, tested on a member with a simulated event loop (docs/protocol/membership.md#order-of-checks)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from pyetcd.api.rpc.cluster import ClusterService
from pyetcd.consensus.raft.conf_change import decode_conf_change
from pyetcd.errors import BadMemberURLs, DiskFailure
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.watch_member import RecordedCall, WatchMember
from tests.member.stepped import MEMBER_ID

SECOND_VOTER = (
    Code.UNAVAILABLE,
    "etcdserver: cannot add a second voting member, because this server has not loaded pyetcd's native Raft "
    "extension. See the server log",
)


def new_member(peer_urls: Iterable[str], is_learner: bool) -> MemberInfo:
    urls = tuple(peer_urls)
    if not urls:
        raise BadMemberURLs
    return MemberInfo(sum(map(len, urls)), urls, is_learner=is_learner)


class Cluster(WatchMember):
    def __init__(self, *, strict: bool = True) -> None:
        super().__init__()
        self.serve(strict)

    def serve(self, strict: bool = True) -> None:
        self.service = ClusterService(self.member, new_member, strict=strict)

    def restart(self) -> None:
        self.world.restart()
        self.member = self.world.member
        self.world.elect()
        self.serve()

    def add(self, *urls: str, learner: bool = True) -> Any:
        request = rpc.MemberAddRequest(peerURLs=urls, isLearner=learner)
        return self.unary(self.service.member_add, request, rpc.MemberAddResponse)

    def remove(self, member_id: int) -> Any:
        return self.unary(self.service.member_remove, rpc.MemberRemoveRequest(ID=member_id), rpc.MemberRemoveResponse)

    def update(self, member_id: int, *urls: str) -> Any:
        request = rpc.MemberUpdateRequest(ID=member_id, peerURLs=urls)
        return self.unary(self.service.member_update, request, rpc.MemberUpdateResponse)

    def promote(self, member_id: int) -> Any:
        return self.unary(
            self.service.member_promote, rpc.MemberPromoteRequest(ID=member_id), rpc.MemberPromoteResponse
        )

    def ids(self) -> list[int]:
        answer = self.unary(self.service.member_list, rpc.MemberListRequest(), rpc.MemberListResponse)
        return [member.ID for member in answer.members]

    def entries(self) -> int:
        """Return the number of entries in the Raft log."""
        return self.member.applied_index


def test_learner_can_be_added_updated_and_removed() -> None:
    cluster = Cluster()
    answer = cluster.add("abc")
    assert (answer.header.revision, answer.member.ID, answer.member.isLearner) == (0, 3, True)
    assert [member.ID for member in answer.members] == [3, MEMBER_ID]
    assert cluster.update(3, "junk", "").members[0].peerURLs == ["junk", ""]
    assert cluster.promote(3) == (
        Code.FAILED_PRECONDITION, "etcdserver: can only promote a learner member which is in sync with leader",
    )  # fmt: skip
    assert [member.ID for member in cluster.remove(3).members] == [MEMBER_ID]
    assert cluster.remove(3) == (Code.NOT_FOUND, "etcdserver: member not found")


def test_adding_a_member_writes_the_same_raft_entry_as_etcd() -> None:
    cluster = Cluster()
    cluster.add("abc")
    entry = cluster.world.log.entries[-1]
    assert entry.type == 1
    change = decode_conf_change(entry.data)
    assert change.id != 0
    assert change[:3] == (3, 3, b'{"id":3,"peerURLs":["abc"],"isLearner":true}')
    conf_state = cluster.member.backend.get(Bucket.META, b"confState")
    assert conf_state == b'{"voters":[%d],"learners":[3],"auto_leave":false}' % MEMBER_ID


def test_member_list_is_rebuilt_from_the_wal_at_restart_if_the_database_is_lost() -> None:
    cluster = Cluster()
    cluster.add("abc")
    cluster.remove(3)
    cluster.add("abcd")
    cluster.world.backend = type(cluster.world.backend)()  # the database is lost, but the WAL is kept
    cluster.restart()
    assert cluster.ids() == [4, MEMBER_ID]
    assert cluster.member.membership.removed == {3}
    assert cluster.add("abc") == (Code.NOT_FOUND, "etcdserver: member not found")


def test_adding_a_second_voter_fails_if_the_rust_raft_module_is_not_installed() -> None:
    """The rejected request writes no log entry."""
    cluster = Cluster()
    before = cluster.entries()
    assert cluster.add("abc", learner=False) == SECOND_VOTER
    assert cluster.entries() == before


def test_second_voter_is_rejected_at_apply_time_if_the_rust_raft_module_is_missing() -> None:
    """The request passes the checks when it is proposed."""
    cluster = Cluster()
    cluster.update(MEMBER_ID, "abc")
    update, add = (RecordedCall(kind) for kind in (rpc.MemberUpdateResponse, rpc.MemberAddResponse))
    request: Any = rpc.MemberUpdateRequest(ID=MEMBER_ID, peerURLs=["x"])
    cluster.service.member_update(update, request.SerializeToString())  # type: ignore[arg-type]
    request = rpc.MemberAddRequest(peerURLs=["abc"])
    cluster.service.member_add(add, request.SerializeToString())  # type: ignore[arg-type]
    cluster.world.settle()
    assert (update.status, add.status) == ((0, ""), SECOND_VOTER)
    assert cluster.ids() == [MEMBER_ID]


@pytest.mark.parametrize("strict", [True, False])
def test_removing_the_last_voter_is_rejected(strict: bool) -> None:
    cluster = Cluster(strict=strict)
    before = cluster.entries()
    assert cluster.remove(MEMBER_ID) == (
        Code.UNKNOWN, "etcdserver: re-configuration failed due to not enough started members",
    )  # fmt: skip
    assert cluster.entries() == before


def test_member_add_without_urls_is_rejected() -> None:
    assert Cluster().add() == (Code.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")


def test_response_to_a_member_update_does_not_include_a_later_concurrent_update() -> None:
    """Two changes in one event loop iteration are applied together, but get separate responses."""
    cluster = Cluster()
    calls = [RecordedCall(rpc.MemberUpdateResponse) for _ in range(2)]
    for call, url in zip(calls, ("one", "two"), strict=True):
        request = rpc.MemberUpdateRequest(ID=MEMBER_ID, peerURLs=[url])
        cluster.service.member_update(call, request.SerializeToString())  # type: ignore[arg-type]
    cluster.world.settle()
    assert [call.sent[0].members[0].peerURLs[0] for call in calls] == ["one", "two"]


def test_puts_and_a_member_add_request_succeed_if_they_arrive_in_the_same_event_loop_iteration() -> None:
    cluster = Cluster()
    call = RecordedCall(rpc.MemberAddResponse)
    results = cluster.world.put(b"a")
    request = rpc.MemberAddRequest(peerURLs=["abc"], isLearner=True)
    cluster.service.member_add(call, request.SerializeToString())  # type: ignore[arg-type]
    results += cluster.world.put(b"b")
    cluster.world.settle()
    assert call.status == (0, "")
    assert cluster.member.store.revision == 3
    assert cluster.member.pending.count() == 0


def test_member_add_fails_with_unavailable_on_disk_failure() -> None:
    cluster = Cluster()
    call = RecordedCall(rpc.MemberAddResponse)
    request = rpc.MemberAddRequest(peerURLs=["abc"], isLearner=True)
    cluster.service.member_add(call, request.SerializeToString())  # type: ignore[arg-type]
    cluster.world.loop.run()
    cluster.world.log.complete(DiskFailure())
    assert call.status == (Code.UNAVAILABLE, "etcdserver: disk failure, the request was not stored")


@pytest.mark.parametrize("peer", [MemberInfo(5, ("voter",)), MemberInfo(5, ("learner",), "started", is_learner=True)])
def test_update_of_the_serving_member_with_invalid_urls_is_rejected_if_it_has_a_peer(peer) -> None:
    cluster = Cluster()
    cluster.member.membership.add(peer)
    assert cluster.update(MEMBER_ID) == (Code.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")
