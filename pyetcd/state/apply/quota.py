"""The backend quota, which limits the size of the database (docs/protocol/kv.md#quota).

The cost of a request is an estimate of how many bytes the request adds to the database. This module computes that cost,
and checks that the database size plus the cost stays within the quota.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.requests import Put, Txn

DEFAULT_BYTES: Final = 2 * 1024 * 1024 * 1024
LEASE_COST: Final = 64
PUT_COST: Final = 256  # in addition to the key and the value
_COST_PER_REQUEST_BYTE: Final = PUT_COST // 4 + 1  # no put in a transaction is encoded in less than four bytes

Size = Callable[[], int]


class Quota:
    """The limit on the size of the database.

    The attribute ``near_limit`` is True if the database is so close to the limit that a request might not fit. While
    that attribute is False, requests need no quota check. The caller must call ``refresh`` whenever the database size
    may have changed.
    """

    __slots__ = ("_limit", "_margin", "_size", "near_limit")

    def __init__(self, size: Size, quota_bytes: int, max_request_bytes: int) -> None:
        """Create a quota.

        Args:
            size: Returns the size of the database file in bytes. The file never shrinks.
            quota_bytes: The value of --quota-backend-bytes. 0 means 2 GiB, and a negative value disables the quota.
            max_request_bytes: The maximum request size in bytes that the server accepts.
        """
        self._size = size
        self._limit = DEFAULT_BYTES if quota_bytes == 0 else max(quota_bytes, 0)
        self._margin = max_request_bytes * _COST_PER_REQUEST_BYTE
        self.near_limit = False
        self.refresh()

    def refresh(self) -> None:
        """Update the attribute ``near_limit``, which tells whether the next request might exceed the quota."""
        self.near_limit = self._limit > 0 and self._size() + self._margin >= self._limit

    def fits(self, cost: int) -> bool:
        """Return whether a request that adds ``cost`` bytes fits in the quota.

        A request with a cost of 0 always fits.
        """
        return not cost or not self._limit or self._size() + cost < self._limit


NO_QUOTA: Final = Quota(lambda: 0, -1, 0)


def cost(field: str, r: Any) -> int:
    """Return etcd's estimate of the number of bytes that a request adds to the database.

    ``field`` is the request type, given as the name of its field in InternalRaftRequest.
    """
    if field == "put":
        return put_cost(r)
    if field == "txn":
        return txn_cost(r)
    return LEASE_COST if field == "lease_grant" else 0


def put_cost(r: Put) -> int:
    """Return the bytes that a PutRequest counts against the quota."""
    return PUT_COST + len(r.key) + len(r.value)


def txn_cost(r: Txn) -> int:
    """Return the number of bytes that a TxnRequest counts against the storage quota.

    The function adds up the cost of the puts in each branch, and returns the larger of the two sums. It avoids
    recursion, because transactions may be nested 5,000 levels deep.
    """
    outer = [_TxnCost(r, 0)]
    while True:
        innermost = outer[-1]
        for branch, op in innermost.ops:
            if op.HasField("request_put"):
                innermost.costs[branch] += put_cost(op.request_put)
            elif op.HasField("request_txn"):
                outer.append(_TxnCost(op.request_txn, branch))
                break
        else:
            outer.pop()
            max_cost = max(innermost.costs)
            if not outer:
                return max_cost
            outer[-1].costs[innermost.branch] += max_cost


class _TxnCost:
    """The running total of the quota cost of one top-level or nested transaction.

    For a nested transaction, ``branch`` says which branch of the parent contains the transaction: 0 for the success
    branch, and 1 for the failure branch.
    """

    __slots__ = ("branch", "costs", "ops")

    def __init__(self, r: Txn, branch: int) -> None:
        self.branch = branch
        self.costs = [0, 0]
        self.ops = _operations(r)


def _operations(r: Txn) -> Iterator[tuple[int, rpc.RequestOp]]:
    for op in r.success:
        yield 0, op
    for op in r.failure:
        yield 1, op
