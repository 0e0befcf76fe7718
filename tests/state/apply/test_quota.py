"""The quota cost of requests, and what happens when the quota is exceeded (docs/protocol/kv.md#quota)."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.quota import DEFAULT_BYTES, Quota, cost, txn_cost
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.apply.state_machine import StateMachine
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.auth.tokens import NoTokens
from pyetcd.state.cluster.alarms import Alarms
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store

puts = st.builds(
    lambda key, value: rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)),
    st.binary(max_size=5),
    st.binary(max_size=300),
)
others = st.sampled_from(
    [
        rpc.RequestOp(),
        rpc.RequestOp(request_range=rpc.RangeRequest(key=b"k" * 99)),
        rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k" * 99)),
    ]
)
transactions = st.recursive(
    st.builds(rpc.TxnRequest, success=st.lists(puts | others, max_size=4), failure=st.lists(puts | others, max_size=4)),
    lambda inner: st.builds(
        rpc.TxnRequest,
        success=st.lists(puts | st.builds(rpc.RequestOp, request_txn=inner), max_size=3),
        failure=st.lists(puts | st.builds(rpc.RequestOp, request_txn=inner), max_size=3),
    ),
    max_leaves=8,
)


def by_recursion(r: Any) -> int:
    """Compute the cost directly from the rule in docs/protocol/kv.md#quota."""

    def branch(ops: Any) -> int:
        total = 0
        for op in ops:
            if op.WhichOneof("request") == "request_put":
                total += 256 + len(op.request_put.key) + len(op.request_put.value)
            elif op.WhichOneof("request") == "request_txn":
                total += by_recursion(op.request_txn)
        return total

    return max(branch(r.success), branch(r.failure))


@given(transactions)
def test_quota_cost_of_a_transaction_is_the_cost_of_its_more_expensive_branch(r: rpc.TxnRequest) -> None:
    assert txn_cost(r) == cost("txn", r) == by_recursion(r)


def test_deeply_nested_put_counts_toward_the_quota_exactly_once() -> None:
    r = rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", value=b"v"))])
    for _ in range(45):
        r = rpc.TxnRequest(failure=[rpc.RequestOp(request_txn=r)])
    assert txn_cost(r) == 258


def test_puts_and_lease_grants_count_against_quota_but_deletes_and_compactions_do_not() -> None:
    assert cost("put", rpc.PutRequest(key=b"key", value=b"value")) == 256 + 8
    assert cost("lease_grant", rpc.LeaseGrantRequest(TTL=9, ID=9)) == 64
    assert cost("delete_range", rpc.DeleteRangeRequest(key=b"key")) == 0
    assert cost("compaction", rpc.CompactionRequest(revision=9)) == 0


@pytest.mark.parametrize(
    ("flag", "size", "cost", "fits"),
    [
        (1000, 743, 256, True),
        (1000, 744, 256, False),  # the size plus the cost must stay below the quota
        (1, 0, 0, True),  # a request with no cost is always accepted
        (1, 20480, 0, True),
        (0, DEFAULT_BYTES - 257, 256, True),
        (0, DEFAULT_BYTES - 256, 256, False),
        (-1, 1 << 60, 1 << 40, True),
    ],
)
def test_quota_allows_a_request_that_needs_no_space_or_stays_below_the_limit(
    flag: int, size: int, cost: int, fits: bool
) -> None:
    quota = Quota(lambda: size, flag, 2 << 20)
    assert quota.fits(cost) is fits
    assert quota.near_limit or fits


@given(st.integers(min_value=-1, max_value=1 << 40), st.integers(min_value=0, max_value=1 << 40), transactions)
def test_quota_check_is_skipped_unless_the_database_is_nearly_full(flag: int, size: int, r: rpc.TxnRequest) -> None:
    quota = Quota(lambda: size, flag, len(r.SerializeToString()))
    assert quota.near_limit or quota.fits(txn_cost(r))


def test_quota_check_detects_a_nearly_full_database_after_the_size_is_refreshed() -> None:
    sizes = [0]
    quota = Quota(lambda: sizes[0], 1 << 30, 1000)
    assert not quota.near_limit
    sizes[0] = (1 << 30) - 1000
    quota.refresh()
    assert quota.near_limit


def machine(quota: Quota) -> StateMachine:
    backend = MemoryBackend()
    parts = Store(backend), Lessor(backend), Alarms(backend), Membership(backend, 1), AuthStore(backend, NoTokens())
    return StateMachine(*parts, quota)


def test_state_machine_applies_a_write_above_the_quota_and_flags_the_result() -> None:
    """The member uses this report to return an error to the client."""
    full = machine(Quota(lambda: 4096, 4096, 1000))
    outcome = full.apply("put", rpc.PutRequest(key=b"k", value=b"v"), 0.0)
    assert isinstance(outcome, ApplyResult) and not outcome.within_quota and len(outcome.changes) == 1
    assert full.store.get(b"k") is not None
    granted = full.apply("lease_grant", rpc.LeaseGrantRequest(ID=7, TTL=60), 0.0)
    assert isinstance(granted, ApplyResult) and not granted.within_quota
    assert 7 in full.lessor
    deleted = full.apply("delete_range", rpc.DeleteRangeRequest(key=b"k"), 0.0)
    assert isinstance(deleted, ApplyResult) and deleted.within_quota
