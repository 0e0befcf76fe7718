"""Argument checks of the KV service, in etcd's order (docs/protocol/kv.md#order-of-checks)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd.api.rpc.duplicate_keys import check_duplicates
from pyetcd.errors import (
    EmptyKey,
    InvalidSortOption,
    KeyNotFound,
    LeaseProvided,
    TooManyOps,
    ValueProvided,
)
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.nesting_limit import MAX_DEPTH
from pyetcd.state.apply.requests import Put, Txn

_SORT_ORDERS: Final = frozenset((0, 1, 2))
_SORT_TARGETS: Final = frozenset((0, 1, 2, 3, 4))


def check_range(r: rpc.RangeRequest) -> None:
    """Validate a RangeRequest, which can be a request of its own or an operation in a transaction."""
    if not r.key:
        raise EmptyKey
    if r.sort_order not in _SORT_ORDERS or r.sort_target not in _SORT_TARGETS:
        raise InvalidSortOption


def check_put(r: Put) -> None:
    """Check a PutRequest."""
    if not r.key:
        raise EmptyKey
    if r.ignore_value and r.value:
        raise ValueProvided
    if r.ignore_lease and r.lease:
        raise LeaseProvided


def check_delete(r: rpc.DeleteRangeRequest) -> None:
    """Check a DeleteRangeRequest."""
    if not r.key:
        raise EmptyKey


def check_txn(r: Txn, max_ops: int) -> None:
    """Check a TxnRequest and its nested requests: first the structure, then each branch for duplicate keys."""
    transactions = [r]
    written: list[bytes | None] = []
    stack = [check_shape(r, max_ops, written)]
    while stack:
        for inner, remaining_ops in stack[-1]:
            transactions.append(inner)
            stack.append(check_shape(inner, remaining_ops, written))
            if len(stack) == MAX_DEPTH:  # An etcd member could not decode this depth inside a log entry.
                raise TooManyOps
            break
        else:
            stack.pop()
    may_conflict = len(written) > 1 and (None in written or len(set(written)) < len(written))
    if may_conflict and (len(transactions) > 1 or len(r.success) > 1 or len(r.failure) > 1):
        check_duplicates(transactions)


def check_shape(r: Txn, max_ops: int, written: list[bytes | None]) -> Iterator[tuple[Txn, int]]:
    """Check that a transaction has at most ``max_ops`` operations, and validate the arguments of each operation.

    The limit applies separately to the compares and to each branch. The limit for a nested transaction is ``max_ops``
    minus the length of the longest of those three lists in the parent transaction. Each nested transaction is yielded
    with its limit, and the caller must check it before continuing.

    The function appends the key of each put to ``written``, and appends None for each delete.
    """
    compares, success, failure = r.compare, r.success, r.failure
    used = max(len(compares), len(success), len(failure))
    if used > max_ops:
        raise TooManyOps
    for c in compares[:]:  # Iterating over a slice is faster, because a protobuf container ends with an IndexError.
        if not c.key:
            raise EmptyKey
    for op in (*success[:], *failure[:]):
        kind = op.WhichOneof("request")
        if kind == "request_put":
            put = op.request_put
            check_put(put)
            written.append(put.key)
        elif kind == "request_range":
            check_range(op.request_range)
        elif kind == "request_delete_range":
            check_delete(op.request_delete_range)
            written.append(None)
        elif kind == "request_txn":
            yield op.request_txn, max_ops - used
        else:  # As in etcd, this is the error for an empty operation.
            raise KeyNotFound
