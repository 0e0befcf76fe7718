"""Turn changes into the operations of transactions that stay within a cluster's request limits."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc

from .origin import Changes, History

MAX_OPS = 128  # the default of --max-txn-ops
MAX_GUARDED_KEYS = MAX_OPS - 2  # The same limit applies to comparisons, two of which check the order and the cluster.
TOP_OPS = 4  # The most operations or comparisons at the top of a nested transaction.
MAX_BYTES = 1 << 20
MERGED_BYTES = MAX_BYTES // 8  # Several merged transactions fit in the window.
OWN_KEYS = b"pyetcd/migrate/", b"pyetcd/migrate0"  # A cutover first creates its lock in this range.


def put(key: bytes, value: bytes = b"", lease: int = 0) -> rpc.RequestOp:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease))


def delete(key: bytes, range_end: bytes = b"") -> rpc.RequestOp:
    return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key, range_end=range_end))


def unchanged_since(key: bytes, revision: int) -> rpc.Compare:
    """Return a comparison that fails if the key has a value that was written after ``revision``."""
    return rpc.Compare(result=rpc.Compare.LESS, target=rpc.Compare.MOD, key=key, mod_revision=revision + 1)


def fails_when_late(existing: bytes, revision: int) -> rpc.Compare:
    """Return a comparison for a transaction that is sent at ``revision``, and that changes the key ``existing``.

    It requires that key to exist, which together with ``unchanged_since`` never holds again after the key's next
    change. Without such a key, it requires that no cutover has begun, because etcd cannot compare the revision itself.
    """
    if existing:
        return rpc.Compare(result=rpc.Compare.GREATER, target=rpc.Compare.VERSION, key=existing, version=0)
    no_cutover = unchanged_since(OWN_KEYS[0], revision)
    no_cutover.range_end = OWN_KEYS[1]
    return no_cutover


def is_put(operation: rpc.RequestOp) -> bool:
    """Return whether an operation is a put, as opposed to a delete."""
    return operation.HasField("request_put")


def operation_key(operation: rpc.RequestOp) -> bytes:
    """Return the key of a put or a delete."""
    return operation.request_put.key if is_put(operation) else operation.request_delete_range.key


def as_operations(changes: Changes) -> tuple[list[rpc.RequestOp], set[int]]:
    """Convert a transaction's changes to put and delete operations.

    Return ``(operations, lease_ids)``, where ``lease_ids`` is the set of leases used by the puts. If the same key was
    modified twice, only the last change is kept, because etcd rejects duplicate keys in a transaction.
    """
    last: dict[bytes, rpc.RequestOp] = {}
    leases: set[int] = set()
    for deleted, body in changes:
        kv = kvpb.KeyValue.FromString(body)
        last.pop(kv.key, None)  # order the keys by their last change
        if deleted:
            last[kv.key] = delete(kv.key)
        else:
            last[kv.key] = put(kv.key, kv.value, kv.lease)
            if kv.lease:
                leases.add(kv.lease)
    return list(last.values()), leases


def merge_transactions(history: History) -> Iterator[tuple[int, Changes]]:
    """Merge consecutive transactions into batches that fit in a request. Yield (last revision, batch) pairs.

    No transaction is split. A batch also ends where merging would lose the order in which keys were created: before a
    deleted key returns, and between the new keys of different leases, which may be the candidates of a lock.
    """
    batch: list[tuple[bool, bytes]] = []
    deleted: set[bytes] = set()
    leases: set[int] = set()
    last = size = 0
    for revision, changes in history:
        kvs = [(is_deleted, kvpb.KeyValue.FromString(body)) for is_deleted, body in changes]
        new_leases = {kv.lease for _, kv in kvs if kv.lease and kv.create_revision == kv.mod_revision}
        loses_order = len(leases | new_leases) > 1 or any(kv.key in deleted for _, kv in kvs)
        added = sum(len(body) for _, body in changes)
        if batch and (loses_order or len(batch) + len(changes) > MAX_GUARDED_KEYS or size + added > MERGED_BYTES):
            yield last, batch
            batch, deleted, leases, size = [], set(), set(), 0
        size += added
        batch += changes
        deleted.update(kv.key for is_deleted, kv in kvs if is_deleted)
        leases |= new_leases
        last = revision
    if batch:
        yield last, batch


def nest(operations: list[rpc.RequestOp]) -> list[rpc.RequestOp]:
    """Wrap ``operations`` in nested transactions, so that any number of them can share one revision.

    One put stays at the top, because a release without the fix NESTED_QUOTA would otherwise skip its quota check.
    """
    if len(operations) <= MAX_OPS:
        return operations
    at = next((index for index, each in enumerate(operations) if is_put(each)), 0)
    return [*_as_one(operations[:at]), operations[at], *_as_one(operations[at + 1 :])]


def _as_one(operations: list[rpc.RequestOp]) -> list[rpc.RequestOp]:
    """etcd applies --max-txn-ops to the sum of the lengths along each path from the top to an operation."""
    depth = 1
    while (width := ceil(len(operations) ** (1 / depth))) * depth > MAX_OPS - TOP_OPS:
        depth += 1
    while len(operations) > 1:
        parts = (operations[at : at + width] for at in range(0, len(operations), width))
        operations = [rpc.RequestOp(request_txn=rpc.TxnRequest(success=part)) for part in parts]
    return operations
