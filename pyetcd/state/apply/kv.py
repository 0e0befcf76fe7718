"""Applies Put, DeleteRange, Range and Compact requests to the store (docs/protocol/kv.md)."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.errors import KeyNotFound, LeaseNotFound
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import read_varint, varint
from pyetcd.state.apply.operation_counters import OperationCounters
from pyetcd.state.apply.requests import Put
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc import key_value_codec
from pyetcd.state.mvcc.range_types import Query, RangeResult
from pyetcd.state.mvcc.store import Store


def to_query(r: rpc.RangeRequest) -> Query:
    """Convert a RangeRequest to a Query for the store."""
    # Keyword arguments would make this call much slower.
    return Query(
        r.key,
        r.range_end,
        r.limit,
        r.revision,
        r.sort_order,
        r.sort_target,
        r.keys_only,
        r.count_only,
        r.min_mod_revision,
        r.max_mod_revision,
        r.min_create_revision,
        r.max_create_revision,
    )


def range_tail(result: RangeResult) -> bytes:
    """Encode the ``more`` and ``count`` fields of a RangeResponse."""
    count = result.count
    tail = b""
    if count:
        tail = b"\x20" + varint(count)
    return b"\x18\x01" + tail if result.more else tail


def split_key_values(framed: bytes) -> list[bytes]:
    """Split concatenated, length-delimited KeyValue fields into a list with one item per KeyValue."""
    entries, at = [], 0
    while at < len(framed):
        size, start = read_varint(framed, at + 1)
        entries.append(framed[at : start + size])
        at = start + size
    return entries


def compact(store: Store, r: rpc.CompactionRequest) -> ApplyResult:
    """Start a compaction.

    Raises Compacted if the store is already compacted at or after ``r.revision``, and FutureRevision if that revision
    does not exist yet.
    """
    compaction = store.compact(r.revision)
    return ApplyResult(store.revision, compaction=compaction)


class KVApplier:
    """Applies individual puts, deletes and lease revocations to the store, and tracks the keys of each lease."""

    def __init__(self, store: Store, lessor: Lessor) -> None:
        self.store = store
        self.lessor = lessor
        self.operations = OperationCounters()
        self.skips_ranges = False
        """True if no client waits for the current entry. As in etcd, a transaction's reads are then only validated.

        Previous values for the response are not read either.
        """

    def put(self, r: Put) -> ApplyResult:
        """Put one key.

        Raises LeaseNotFound if the lease does not exist. Otherwise, raises KeyNotFound if ignore_value or ignore_lease
        refers to a missing key.
        """
        key = r.key
        value, lease = self.put_operands(r)
        change = self.store.put(key, value, lease)
        operations = self.operations
        if reads_previous(r):
            operations.add_previous_read()
        operations.puts += 1
        operations.put_bytes += len(key) + len(value)
        self.attach(key, lease)
        prev = change.prev
        body = self.store.with_value(prev) if prev is not None and r.prev_kv and not self.skips_ranges else b""
        return ApplyResult(self.store.revision, body, (change,))

    def put_operands(self, r: Put) -> tuple[bytes, int]:
        """Return the value and the lease that a Put will store, taking ignore_value and ignore_lease into account."""
        lease: int = r.lease
        if lease and lease not in self.lessor:
            raise LeaseNotFound
        if not (r.ignore_value or r.ignore_lease):
            return r.value, lease
        return resolve_ignored(r, self.store.get(r.key) if r.ignore_value else self.store.live.get(r.key))

    def attach(self, key: bytes, lease: int) -> None:
        """Attach ``key`` to ``lease``, or detach it if ``lease`` is 0."""
        old = self.lessor.lease_of_key(key)
        if old != lease:
            if old:
                self.lessor.detach(old, key)
            if lease:
                self.lessor.attach(lease, key)

    def delete_range(self, r: rpc.DeleteRangeRequest) -> ApplyResult:
        """Delete a key range in ascending key order. If no key matches, there is no error and no new revision."""
        changes = self.store.delete_range(r.key, r.range_end)
        self.count_delete(r)
        self.detach(changes.keys)
        body = b"\x10" + varint(len(changes)) if changes else b""
        if r.prev_kv and not self.skips_ranges:
            body += b"".join([b"\x1a" + self.store.with_value(prev)[1:] for prev in changes.prevs])
        return ApplyResult(self.store.revision, body, changes)

    def detach(self, keys: Sequence[bytes]) -> None:
        """Detach deleted keys from their leases."""
        for key, lease in self.lessor.attached(keys):
            self.lessor.detach(lease, key)

    def revoke(self, lease_id: int) -> ApplyResult:
        """Revoke a lease and delete its keys in ascending key order.

        All the deletions share one revision.

        Raises LeaseNotFound if the lease does not exist.
        """
        changes = self.store.erase_keys(self.lessor.revoke(lease_id))
        self.count_revoked(len(changes))
        return ApplyResult(self.store.revision, b"", changes)

    def count_delete(self, r: rpc.DeleteRangeRequest) -> None:
        """Update the metrics for a delete outside a transaction."""
        self.operations.deletes += 1
        if r.prev_kv:
            self.operations.add_previous_read()

    def count_revoked(self, keys: int) -> None:
        """Update the metrics for a revoked lease. As in etcd, each deleted key counts as one delete operation."""
        self.operations.add_transaction(deletes=keys)


def reads_previous(r: Put) -> bool:
    """Return whether a Put needs the key's previous value."""
    return r.prev_kv or r.ignore_value or r.ignore_lease


def resolve_ignored(r: Put, previous: bytes | None) -> tuple[bytes, int]:
    """Return ``(value, lease)`` for a Put that keeps the key's current value or lease (ignore_value, ignore_lease).

    ``previous`` is the key's current encoded KeyValue. Raises KeyNotFound if ``previous`` is None.
    """
    if previous is None:
        raise KeyNotFound
    value = key_value_codec.value_of(previous) if r.ignore_value else r.value
    lease = key_value_codec.lease_of(previous) if r.ignore_lease else r.lease
    return value, lease
