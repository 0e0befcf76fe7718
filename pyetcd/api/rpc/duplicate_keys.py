"""Rejects a transaction that writes a key twice, or that both writes and deletes a key.

As in etcd, two conflicts go undetected:

- A nested transaction writes a key, and a later sibling transaction deletes the key.
- The delete has the range end "\\0", which means "all later keys". The check takes the range [key, "\\0") literally,
  and that interval is empty.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from pyetcd.errors import DuplicateKey
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.requests import Txn


class _Changes:
    """The keys that some operations put, and the intervals that they delete."""

    __slots__ = ("bounds", "puts")

    def __init__(self) -> None:
        self.puts: set[bytes] = set()
        self.bounds: list[bytes] = []  # the start and end of each of the disjoint intervals, in ascending order

    def delete(self, start: bytes, end: bytes) -> None:
        if start < end:
            low, high = bisect_left(self.bounds, start), bisect_right(self.bounds, end)
            self.bounds[low:high] = ([] if low % 2 else [start]) + ([] if high % 2 else [end])

    def check(self, keys: set[bytes]) -> None:
        """Raise DuplicateKey if any of the keys is already put or deleted."""
        bounds = self.bounds
        if not self.puts.isdisjoint(keys) or (bounds and any(bisect_right(bounds, key) % 2 for key in keys)):
            raise DuplicateKey

    def absorb(self, other: _Changes) -> None:
        """Add the changes of ``other``, which must not be used afterward. Only the smaller side is copied."""
        if len(other.puts) > len(self.puts):
            self.puts, other.puts = other.puts, self.puts
        if len(other.bounds) > len(self.bounds):
            self.bounds, other.bounds = other.bounds, self.bounds
        self.puts |= other.puts
        for at in range(0, len(other.bounds), 2):
            self.delete(other.bounds[at], other.bounds[at + 1])


def check_duplicates(transactions: list[Txn]) -> None:
    """Raise DuplicateKey for a conflict. ``transactions`` has a request and its nested ones, in request order."""
    finished: list[_Changes] = []
    for r in reversed(transactions):
        changes = _branch_changes(r.success, finished)
        changes.absorb(_branch_changes(r.failure, finished))  # The branches cannot conflict, because only one runs.
        finished.append(changes)


def _branch_changes(ops: Sequence[rpc.RequestOp], finished: list[_Changes]) -> _Changes:
    """Check one branch. The changes of its nested transactions are popped from ``finished``."""
    changes, nested = _Changes(), 0
    keys: list[bytes] = []
    for op in ops:
        kind = op.WhichOneof("request")
        if kind == "request_put":
            keys.append(op.request_put.key)
        elif kind == "request_delete_range":
            r = op.request_delete_range
            changes.delete(r.key, r.range_end or r.key + b"\0")
        elif kind == "request_txn":
            nested += 1
    for _ in range(nested):
        inner = finished.pop()
        changes.check(inner.puts)
        changes.absorb(inner)
    distinct = set(keys)
    if len(distinct) < len(keys):
        raise DuplicateKey
    changes.check(distinct)
    changes.puts |= distinct
    return changes
