"""Build the comparisons with which a transaction fails if it arrives out of order or at the wrong cluster.

For example, if the transaction at revision 7 puts the key "a", the next one requires ``mod_revision("a") == 7``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from pyetcd.pb import rpc_pb2 as rpc

from .operations import MAX_BYTES, MAX_GUARDED_KEYS, as_operations, is_put, operation_key, unchanged_since
from .origin import Changes
from .target_writer import Guards


class PendingTxn(NamedTuple):
    """A transaction of the origin.

    ``is_exact`` is false if it changes a key twice, which a request cannot do. ``is_small`` is true if it is also
    certain to fit within etcd's default request limits with its guards.
    """

    revision: int
    operations: list[rpc.RequestOp]
    size: int
    is_exact: bool
    is_small: bool


class GuardedTxn(NamedTuple):
    """A transaction that may be sent once the revision ``after`` is acknowledged.

    ``order`` then proves that its predecessor was applied in the right cluster. ``unchanged`` proves that no other
    client has changed its keys, and that the cluster is not the origin, which passes all other guards.
    """

    txn: PendingTxn
    after: int
    order: Guards
    unchanged: Guards


def make_pending_txn(revision: int, changes: Changes) -> PendingTxn:
    operations, _ = as_operations(changes)
    size, is_exact = sum(operation.ByteSize() for operation in operations), len(operations) == len(changes)
    return PendingTxn(
        revision, operations, size, is_exact, is_exact and len(changes) <= MAX_GUARDED_KEYS and size <= MAX_BYTES
    )


def add_guards(transactions: Iterable[PendingTxn], position: int, identity: Guards) -> Iterator[GuardedTxn]:
    """Guard the transactions that follow the revision ``position``, at which the guards in ``identity`` hold."""
    puts = {each.key: each.mod_revision for each in identity if not each.range_end}  # The newest is last.
    changed_at: dict[bytes, int] = {}
    after, order = position, identity
    for txn in transactions:
        keys = list(map(operation_key, txn.operations))
        unchanged = [unchanged_since(key, changed_at.get(key, position)) for key in keys]
        yield GuardedTxn(txn, after, order, unchanged)
        for key in keys:
            puts.pop(key, None)
        puts.update({each.request_put.key: txn.revision for each in txn.operations if is_put(each)})
        after, order = position, [_modified_at(*each) for each in islice(reversed(puts.items()), 1)]
        if not order:  # No key would identify the cluster.
            after = txn.revision
        elif order[0].mod_revision < txn.revision:
            # A key that is yet to be created also looks deleted, so its creation must be proven or acknowledged.
            written, gone = min((changed_at.get(key, position), key) for key in keys)
            after = written if written > order[0].mod_revision else position
            order.append(_modified_at(gone, 0))
        changed_at.update(dict.fromkeys(keys, txn.revision))


def _modified_at(key: bytes, revision: int) -> rpc.Compare:
    return rpc.Compare(result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=key, mod_revision=revision)
