"""Build the comparisons with which a transaction fails if it arrives out of order or at the wrong cluster.

For example, if the transaction at revision 7 puts the key "a", the next one requires ``mod_revision("a") == 7``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc

from .operations import (
    MAX_BYTES,
    MAX_GUARDED_KEYS,
    MAX_OPS,
    as_operations,
    fails_when_late,
    is_put,
    operation_key,
    unchanged_since,
)
from .origin import Changes
from .target_writer import Guards


class PendingTxn(NamedTuple):
    """A transaction of the origin.

    ``fits`` is true if it is certain to fit within etcd's default request limits with its guards. ``existing`` is one
    of its keys that exists before it, or b"". ``recreated`` has the keys that it deletes and then creates again.
    """

    revision: int
    operations: list[rpc.RequestOp]
    size: int
    fits: bool
    changes: list[tuple[bool, kvpb.KeyValue]]
    existing: bytes
    recreated: list[bytes]

    @property
    def is_exact(self) -> bool:
        """Whether no key changes twice, which a request cannot do."""
        return len(self.operations) == len(self.changes)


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
    size = sum(operation.ByteSize() for operation in operations)
    kvs = [(is_deleted, kvpb.KeyValue.FromString(body)) for is_deleted, body in changes]
    existed = {kv.key: is_deleted or kv.version > 1 for is_deleted, kv in reversed(kvs)}
    deleted = {kv.key for is_deleted, kv in kvs if is_deleted}
    recreated = [each.request_put.key for each in operations if each.request_put.key in deleted]
    fits = len(operations) <= MAX_GUARDED_KEYS and size <= MAX_BYTES
    return PendingTxn(revision, operations, size, fits, kvs, next(filter(existed.get, existed), b""), recreated)


def expiring_guards(txn: PendingTxn, likely_to_change: Iterable[bytes], others: Guards) -> Guards:
    """Return comparisons that fail if the request arrives after its revision, as far as ``others`` leave room.

    A deleted key looks like a key that never existed, so a transaction that only creates keys relies on a later change
    of some other key.
    """
    guards = [fails_when_late(txn.existing, txn.revision - 1)]
    if not txn.existing:
        guards += [unchanged_since(key, txn.revision - 1) for key in likely_to_change if key]
    return guards[: MAX_OPS - len(others)]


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
