"""Read-only transactions yield to other requests, but still read a single revision."""

from __future__ import annotations

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult
from tests.api.rpc.auth_setup import AuthWorld


def test_large_read_only_transaction_sees_a_single_revision_despite_concurrent_writes() -> None:
    world = AuthWorld()
    for number in range(3000):
        world.must("KV/Put", rpc.PutRequest(key=b"k%04d" % number, value=b"old"))
    revision = world.member.store.revision
    sorted_, plain = (
        rpc.RequestOp(request_range=rpc.RangeRequest(key=b"k", range_end=b"l", **more))
        for more in ({"sort_target": rpc.RangeRequest.VALUE, "sort_order": rpc.RangeRequest.DESCEND}, {})
    )
    steps = world.member.machine.read_txn(rpc.TxnRequest(success=[sorted_, plain, sorted_]))
    slices, outcome = 0, next(steps)
    while outcome is None:
        world.must("KV/Put", rpc.PutRequest(key=b"k%04d" % (7 * slices), value=b"new"))
        world.must("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"k%04d" % (2999 - slices)))
        slices, outcome = slices + 1, next(steps)
    assert slices > 10 and isinstance(outcome, ApplyResult) and outcome.revision == revision
    answer = rpc.TxnResponse.FromString(outcome.body)
    assert outcome.returned == [3000, 3000, 3000] and answer.succeeded
    for each in answer.responses:
        assert each.response_range.header.revision == revision and each.response_range.count == 3000
        assert {kv.value for kv in each.response_range.kvs} == {b"old"}
