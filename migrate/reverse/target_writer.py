"""Write changes to another cluster through its client API.

The writes stay within that cluster's request limits, and no change is applied twice.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import grpc
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RETRYABLE_CODES, TXN, ClusterClient, error_message
from pyetcd.remote_cluster.errors import UnexpectedWrite, WriteOutcomeUnknown

from .leases import LeaseReplicator

MAX_OPS = 128  # --max-txn-ops of the other cluster
MAX_BYTES = 1 << 20
RESPONSE_TIMEOUT_SECONDS = 5.0
IN_DOUBT_SECONDS = 8.0  # etcd abandons a request after 5 s plus two election timeouts
Changes = Sequence[tuple[bool, bytes]]
"""The changes of one transaction: (deleted, KeyValue)."""


def write(cluster: ClusterClient, operations: list[rpc.RequestOp]) -> int:
    """Apply ``operations`` to ``cluster`` in one or more transactions, and return the resulting revision.

    If possible, each transaction has a condition that prevents a write to the wrong cluster. The condition uses a key
    that was seen earlier in the intended cluster, and checks that the key's mod revision has not changed.

    Raises:
        UnexpectedWrite: If that condition is false, for example because another client has modified the key. The failed
            transaction wrote nothing.
        WriteOutcomeUnknown: If a transaction got no response, so its outcome is unknown. Wait IN_DOUBT_SECONDS before a
            retry. Until then, etcd could still apply the unanswered transaction and overwrite a later write.
    """
    revision = 0
    for part in split_operations(operations):
        request = rpc.TxnRequest(compare=identity_guards(cluster), success=part)
        try:
            response = cluster.call_once(TXN, request, rpc.TxnResponse.FromString, timeout=RESPONSE_TIMEOUT_SECONDS)
        except grpc.RpcError as error:
            if error.code() in RETRYABLE_CODES:
                raise WriteOutcomeUnknown(error_message(error)) from None
            raise
        if not response.succeeded:
            cluster.identity.record_guard_failure()
            raise UnexpectedWrite(
                f"the data at {cluster.endpoint} changed unexpectedly; another client is writing to that cluster"
            )
        revision = response.header.revision
        cluster.identity.record_write(part, revision)
    return revision


def identity_guards(cluster: ClusterClient) -> list[rpc.Compare]:
    """Return the conditions that make a transaction fail if it is sent to the wrong cluster.

    The list has one condition, or none if the client ``cluster`` does not verify the cluster's identity.
    """
    condition = cluster.identity.txn_guard()
    return [condition] if condition is not None else []


def write_merged(
    cluster: ClusterClient, leases: LeaseReplicator, changes: Sequence[tuple[int, Changes]]
) -> Iterator[int]:
    """Merge the transactions in ``changes`` into batches, and write each batch to ``cluster``.

    Each item of ``changes`` is a pair of a revision and that revision's changes. After writing a batch, yield the
    revision of the batch's last item.

    To avoid writing to the wrong cluster, each write normally checks that a previously seen key still has the same mod
    revision. Raises UnexpectedWrite if that check fails, which also happens if another client has modified the key.
    Raises WriteOutcomeUnknown if a write gets no response.
    """
    for revision, each in merge_transactions(changes):
        operations, needed = as_operations(each)
        leases.ensure_granted(needed)
        write(cluster, operations)
        yield revision


def merge_transactions(changes: Sequence[tuple[int, Changes]]) -> Iterator[tuple[int, Changes]]:
    """Merge consecutive transactions into batches of up to MAX_OPS changes. Yield (last revision, batch) pairs.

    The function never splits a transaction. A transaction with more than MAX_OPS changes forms a batch by itself.
    """
    batch: list[tuple[bool, bytes]] = []
    last = 0
    for revision, each in changes:
        if batch and len(batch) + len(each) > MAX_OPS:
            yield last, batch
            batch = []
        batch = [*batch, *each]
        last = revision
    if batch:
        yield last, batch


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
            last[kv.key] = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=kv.key))
        else:
            put = rpc.PutRequest(key=kv.key, value=kv.value, lease=kv.lease)
            last[kv.key] = rpc.RequestOp(request_put=put)
            if kv.lease:
                leases.add(kv.lease)
    return list(last.values()), leases


def split_operations(operations: list[rpc.RequestOp]) -> Iterator[list[rpc.RequestOp]]:
    """Split ``operations`` into consecutive groups that each stay within MAX_OPS and MAX_BYTES, if possible."""
    part: list[rpc.RequestOp] = []
    size = 0
    for operation in operations:
        operation_size = operation.ByteSize()
        if part and (len(part) == MAX_OPS or size + operation_size > MAX_BYTES):
            yield part
            part, size = [], 0
        part.append(operation)
        size += operation_size
    if part:
        yield part
