"""The quota is checked first, and exceeding the quota raises the NOSPACE alarm (docs/protocol/kv.md#quota)."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.api.rpc.kv import KVService
from pyetcd.api.rpc.lease import LeaseService
from pyetcd.member.compactor import Compactor
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.quota import Quota
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.watch_member import RecordedCall, WatchMember
from tests.member.stepped import MEMBER_ID

FULL = (Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
PUT = rpc.PutRequest(key=b"k", value=b"v")
COST = 258


class Tight(WatchMember):
    """The services of a member whose database is ``room`` bytes below the quota."""

    def __init__(self, room: int) -> None:
        super().__init__()
        self.room = room
        machine = self.member.machine
        machine.quota = Quota(lambda: 100_000 - self.room, 100_000, 2 << 20)
        self.kv = KVService(self.member, Compactor(self.world.backend, self.world.loop, 0.01), 128)
        self.leases = LeaseService(self.member)

    def put(self, key: bytes = b"k", value: bytes = b"v") -> Any:
        return self.unary(self.kv.put, rpc.PutRequest(key=key, value=value), rpc.PutResponse)

    def txn(self, **branches: Any) -> Any:
        return self.unary(self.kv.txn, rpc.TxnRequest(**branches), rpc.TxnResponse)

    @property
    def alarms(self) -> list[tuple[int, int]]:
        rows = map(rpc.AlarmMember.FromString, self.member.alarms.get())
        return [(row.memberID, row.alarm) for row in rows]


def test_put_within_the_quota_raises_no_alarm() -> None:
    served = Tight(COST + 1)
    assert served.put().header.revision == 2
    assert served.alarms == []


def test_put_over_the_quota_raises_the_nospace_alarm() -> None:
    served = Tight(COST)
    assert served.put() == FULL
    assert served.alarms == [(MEMBER_ID, 1)]
    assert served.member.store.revision == 1


@pytest.mark.parametrize(
    ("method", "request_", "kind"),
    [
        ("put", rpc.PutRequest(), rpc.PutResponse),
        ("txn", rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest())]), rpc.TxnResponse),
    ],
)
def test_quota_is_checked_before_request_validation(method: str, request_: Any, kind: Any) -> None:
    served = Tight(10)
    assert served.unary(getattr(served.kv, method), request_, kind) == FULL


def test_quota_check_assumes_that_a_new_lease_needs_64_bytes() -> None:
    assert Tight(65).grant(7, 60).ID == 7
    served = Tight(64)
    assert served.grant(7, 9_000_000_001) == FULL
    assert 7 not in served.member.lessor and served.alarms == [(MEMBER_ID, 1)]


def test_exceeding_the_quota_does_not_block_reads_or_deletes_or_compaction() -> None:
    """Transactions without a put also do not count against the quota."""
    served = Tight(COST + 1)
    served.put()
    served.room = 0
    assert served.put() == FULL
    delete = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"z"))
    assert served.txn(success=[delete]).succeeded
    assert served.unary(served.kv.range, rpc.RangeRequest(key=b"k"), rpc.RangeResponse).count == 1
    assert served.unary(served.kv.delete_range, rpc.DeleteRangeRequest(key=b"k"), rpc.DeleteRangeResponse).deleted == 1
    assert served.unary(served.kv.compact, rpc.CompactionRequest(revision=3), rpc.CompactionResponse).header.revision


def test_nospace_alarm_is_raised_before_the_client_gets_the_error() -> None:
    served = Tight(0)
    call: Any = RecordedCall(rpc.PutResponse)
    served.kv.put(call, PUT.SerializeToString())
    assert call.status is None
    served.world.settle()
    assert call.status == FULL and served.alarms


def test_put_is_stored_but_returns_nospace_if_the_quota_is_exceeded_at_apply_time() -> None:
    """Watchers also receive the events of these puts."""
    served = Tight(2 * COST)
    session, watch = served.watch()
    served.create(session, b"\0", range_end=b"\0")
    calls: list[Any] = [RecordedCall(rpc.PutResponse) for _ in range(2)]
    for number, call in enumerate(calls):
        served.kv.put(call, rpc.PutRequest(key=b"k%d" % number, value=b"").SerializeToString())
    watch.take()
    served.room = 0
    served.world.settle()
    assert [call.status for call in calls] == [FULL, FULL]
    assert [event.kv.key for response in watch.take() for event in response.events] == [b"k0", b"k1"]
    assert served.alarms == [(MEMBER_ID, 1)]  # the member that exceeded its quota raises the alarm
