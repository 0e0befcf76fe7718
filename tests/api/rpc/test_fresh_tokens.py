"""A request waits until its member knows an auth token from another member (docs/protocol/auth.md#simple-tokens)."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.api.rpc.wait_for_auth_token import MAX_BUFFERED_BYTES, wait_for_token
from pyetcd.member.linearizable_reads import Action, PendingReads
from pyetcd.pb import election_pb2, raft_internal_pb2
from pyetcd.pb import rpc_pb2 as rpc
from tests.api.rpc.auth_setup import AuthWorld

CALLS: list[tuple[str, Any]] = [
    ("KV/Range", rpc.RangeRequest(key=b"k")),
    ("KV/RangeStream", rpc.RangeRequest(key=b"k")),
    ("Watch/Watch", rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k"))),
    ("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=7)),
    ("Maintenance/Snapshot", rpc.SnapshotRequest()),
    ("Election/Observe", election_pb2.LeaderRequest(name=b"e")),
]


class Behind(AuthWorld):
    """A member of a multi-node cluster that has not yet applied the entry that issues a token.

    The test decides when reads reach the leader. The entry is committed at that time.
    """

    def __init__(self) -> None:
        super().__init__()
        self.waiting: list[Action] = []
        self.reads = PendingReads(self.member.consensus, self.world.loop, 7.0)

    def fall_behind(self) -> None:
        late = PendingReads(self.member.consensus, self.world.loop, 7.0)
        late.add = lambda action, call, size: self.waiting.append(action)  # type: ignore[method-assign]
        self.member.reads = late

    def ask_leader(self) -> None:
        self.member.reads = self.reads
        for action in self.waiting:
            self.member.linearizable(action)


@pytest.fixture
def behind() -> Behind:
    """Return a lagging member with users, a lease, and a leader of the election ``e``."""
    world = Behind()
    world.must("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=100))
    world.must("Election/Campaign", election_pb2.CampaignRequest(name=b"e", lease=7))
    world.enable()
    world.fall_behind()
    for method in world.methods.values():
        method.start = wait_for_token(world.guard, method, method.start)
    return world


def next_token(world: AuthWorld) -> tuple[tuple[bytes, bytes], ...]:
    """Return the headers with the token that the pending entry will issue.

    A client of another member already has this token.
    """
    request = raft_internal_pb2.InternalAuthenticateRequest(name="root", simple_token="a" * 16)
    world.member.propose("authenticate", request.SerializeToString(), request, lambda _: None)
    return ((b"token", f"{request.simple_token}.{world.member.applied_index}".encode()),)


@pytest.mark.parametrize(("method", "request_"), CALLS, ids=[name for name, _ in CALLS])
def test_request_waits_until_the_member_has_applied_the_entry_that_created_its_auth_token(
    method: str, request_: Any, behind: Behind
) -> None:
    call = behind.start(method, request_, headers=next_token(behind))
    assert (call.sent, call.status) == ([], None)
    behind.settle()
    behind.ask_leader()
    behind.settle()
    assert call.sent, call.status
    assert not getattr(call.sent[0], "canceled", False)


def test_stream_messages_are_buffered_until_the_member_learns_of_a_newly_issued_auth_token(behind: Behind) -> None:
    """The messages stay in order, and the buffer is limited for each client."""
    patient, greedy = (behind.start(*CALLS[2], headers=next_token(behind)) for _ in range(2))
    for key in (b"second", b"third"):
        create = rpc.WatchCreateRequest(key=key, watch_id=len(key))
        patient.session.message(rpc.WatchRequest(create_request=create).SerializeToString())
    greedy.session.message(rpc.WatchRequest(create_request={"key": bytes(MAX_BUFFERED_BYTES)}).SerializeToString())
    assert [response.canceled for response in greedy.sent] == [True, True]
    behind.settle()
    behind.ask_leader()
    behind.settle()
    assert [(response.watch_id, response.canceled) for response in patient.sent] == [(0, False), (6, False), (5, False)]


@pytest.mark.parametrize("call", CALLS[:3], ids=["unary", "server stream", "stream"])
def test_cancellation_or_leader_change_ends_the_wait_for_an_auth_token_to_replicate(
    call: tuple[str, Any], behind: Behind
) -> None:
    gone, left_alone = (behind.start(*call, headers=next_token(behind)) for _ in range(2))
    gone.reset()
    behind.ask_leader()
    behind.reads.leader_changed()
    assert (gone.sent, left_alone.sent) == ([], [])
    assert left_alone.status == (14, "etcdserver: leader changed")
