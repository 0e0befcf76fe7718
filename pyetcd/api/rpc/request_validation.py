"""Argument checks of the KV service, in etcd's order (docs/protocol/kv.md#order-of-checks)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from pyetcd.errors import (
    DuplicateKey,
    EmptyKey,
    InvalidSortOption,
    KeyNotFound,
    LeaseProvided,
    TooManyOps,
    ValueProvided,
)
from pyetcd.pb import rpc_pb2 as rpc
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
    check_shape(r, max_ops)
    if len(r.success) > 1 or has_nested(r.success):
        changed_keys(r.success)
    if len(r.failure) > 1 or has_nested(r.failure):
        changed_keys(r.failure)


def has_nested(ops: Sequence[rpc.RequestOp]) -> bool:
    return any(op.WhichOneof("request") == "request_txn" for op in ops)


def check_shape(r: Txn, max_ops: int) -> None:
    """Check that a transaction has at most ``max_ops`` operations, and validate the arguments of each operation.

    The limit applies separately to the compares and to each branch. The limit for a nested transaction is ``max_ops``
    minus the length of the longest of those three lists in the parent transaction.
    """
    used = max(len(r.compare), len(r.success), len(r.failure))
    if used > max_ops:
        raise TooManyOps
    for c in r.compare:
        if not c.key:
            raise EmptyKey
    for branch in (r.success, r.failure):
        for op in branch:
            check_op(op, max_ops - used)


def check_op(op: rpc.RequestOp, max_ops: int) -> None:
    """Validate one operation of a transaction. As in etcd, an empty operation fails with the KeyNotFound error."""
    kind = op.WhichOneof("request")
    if kind == "request_range":
        check_range(op.request_range)
    elif kind == "request_put":
        check_put(op.request_put)
    elif kind == "request_delete_range":
        check_delete(op.request_delete_range)
    elif kind == "request_txn":
        check_shape(op.request_txn, max_ops)
    else:
        raise KeyNotFound


Interval = tuple[bytes, bytes | None]  # [start, end), or only the key start if end is None


def changed_keys(ops: Sequence[rpc.RequestOp]) -> tuple[set[bytes], list[Interval]]:
    """Return the pair ``(puts, deletes)`` for the operations ``ops``, including their nested transactions.

    ``puts`` is the set of written keys, and ``deletes`` is the list of deleted key intervals.

    Raises DuplicateKey if a key is written twice, or is both written and deleted. As in etcd, two conflicts go
    undetected:

    - A nested transaction writes a key, and a later sibling transaction deletes the key.
    - The delete has the range end "\\0", which means "all later keys". The check takes the range [key, "\\0")
      literally, and that interval is empty.
    """
    puts: set[bytes] = set()
    deletes = [interval(op.request_delete_range) for op in ops if op.WhichOneof("request") == "request_delete_range"]
    for op in ops:
        if op.WhichOneof("request") == "request_txn":
            merge_nested(op.request_txn, puts, deletes)
    for op in ops:
        if op.WhichOneof("request") == "request_put":
            add_put(op.request_put.key, puts, deletes)
    return puts, deletes


def merge_nested(r: Txn, puts: set[bytes], deletes: list[Interval]) -> None:
    """Extend ``puts`` and ``deletes`` with the changes of the nested transaction ``r``.

    A key that both branches of ``r`` write is not a duplicate, because only one branch runs.
    """
    then_puts, then_deletes = changed_keys(r.success)
    else_puts, else_deletes = changed_keys(r.failure)
    for key in then_puts:
        add_put(key, puts, deletes)
    for key in else_puts:
        if key in then_puts:
            check_not_deleted(key, deletes)
        else:
            add_put(key, puts, deletes)
    deletes += then_deletes
    deletes += else_deletes


def add_put(key: bytes, puts: set[bytes], deletes: Iterable[Interval]) -> None:
    if key in puts:
        raise DuplicateKey
    check_not_deleted(key, deletes)
    puts.add(key)


def check_not_deleted(key: bytes, deletes: Iterable[Interval]) -> None:
    for start, end in deletes:
        if key == start if end is None else start <= key < end:
            raise DuplicateKey


def interval(r: rpc.DeleteRangeRequest) -> Interval:
    """Return the key interval of a DeleteRangeRequest.

    The range end is taken literally. In particular, a range end of one zero byte does not mean "all later keys" here.
    """
    return r.key, r.range_end or None
