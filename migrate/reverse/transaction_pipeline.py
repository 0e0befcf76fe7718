"""Replicate transactions quickly to a destination cluster, while keeping their revision numbers.

The destination is the old cluster after a cutover, or the target of an export. A transaction keeps its revision number
only if all transactions are applied separately and in order. Waiting for each response would cost one disk sync per
transaction. This module therefore sends several transactions at once, so that they share a disk sync. Such a group of
transactions is called a window.

etcd can apply the transactions of a window out of order. Each transaction therefore has a guard, which is a comparison
that passes only after the preceding transaction has been applied. For example, if the transaction at revision 7 puts
the key "a", the next transaction has the guard ``mod_revision("a") == 7``. If that next transaction arrives first, its
guard fails and it writes nothing. It is then sent again, with the rest of the window.

The window shrinks after a guard fails, and grows otherwise. If the client is connected to the destination's leader,
most transactions stay in order. If the client is connected to a follower, only two or three transactions at a time stay
in order.

Guards also prevent writes to the wrong cluster, which can happen if gRPC silently reconnects and another cluster now
listens at the address. The guard in the example fails in any other cluster. ``GuardBuilder`` builds the guards.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RETRYABLE_CODES, TXN, ClusterClient, error_message
from pyetcd.remote_cluster.errors import WriteOutcomeUnknown

from .leases import LeaseReplicator
from .target_writer import MAX_BYTES, MAX_OPS, RESPONSE_TIMEOUT_SECONDS, Changes, as_operations, identity_guards, write

MAX_IN_FLIGHT = 64  # maximum number of transactions in flight
Guards = list[rpc.Compare]
"""The comparisons that must hold for a transaction to be applied."""


class PendingTxn(NamedTuple):
    """A transaction that is waiting to be replicated to the destination cluster.

    ``atomic`` is true if the transaction can be sent unchanged, as one request. Such a transaction fits within the
    destination's request limits and changes no key twice.
    """

    revision: int
    operations: list[rpc.RequestOp]
    leases: set[int]
    atomic: bool


class LockstepWriter:
    """Replicates transactions to ``cluster`` without merging them, so that they keep their revision numbers.

    Several transactions can be in flight at the same time. ``self.window_size`` is the current maximum number of
    transactions in flight.
    """

    def __init__(self, cluster: ClusterClient, leases: LeaseReplicator) -> None:
        self.cluster = cluster
        self.leases = leases
        self.window_size = 1

    def write_all(self, changes: Iterable[tuple[int, Changes]]) -> Iterator[tuple[int, int]]:
        """Write the transactions in ``changes`` to the destination cluster, in order.

        For each written transaction, yield (original revision, revision in the destination). The two revisions are
        equal unless another client writes to the destination or a transaction has to be split. Before the method raises
        an error, it yields every transaction that is known to be written.

        Raises:
            WriteOutcomeUnknown: If a write got no response, so its outcome is unknown.
            UnexpectedWrite: If a write may have reached the wrong cluster. To identify the cluster, each write checks
                that a recently written key still has the expected mod revision. This error therefore also occurs if
                another client has modified that key.
            ClusterUnavailable: If the destination is unreachable.
            grpc.RpcError: If the destination rejects a request.
        """
        waiting = deque(make_pending_txn(revision, each) for revision, each in changes)
        while waiting:
            window = next_window(waiting, self.window_size, identity_guards(self.cluster))
            self.leases.ensure_granted({lease for txn, _ in window for lease in txn.leases})
            written = 0
            for revision in self._write(window):
                written += 1
                yield waiting.popleft().revision, revision
            self._adjust_window(len(window), written)

    def _write(self, window: Sequence[tuple[PendingTxn, Guards]]) -> Iterator[int]:
        if len(window) == 1:
            yield write(self.cluster, window[0][0].operations)
        else:
            yield from _write_pipelined(self.cluster, window)

    def _adjust_window(self, sent: int, written: int) -> None:
        if written < sent:
            self.window_size = written + 1
        else:
            self.window_size = min(max(self.window_size, 2 * sent), MAX_IN_FLIGHT)


def make_pending_txn(revision: int, changes: Changes) -> PendingTxn:
    operations, leases = as_operations(changes)
    fits = len(operations) <= MAX_OPS and sum(operation.ByteSize() for operation in operations) <= MAX_BYTES
    return PendingTxn(revision, operations, leases, fits and len(operations) == len(changes))


def next_window(waiting: Iterable[PendingTxn], limit: int, first_guards: Guards) -> list[tuple[PendingTxn, Guards]]:
    """Choose the next transactions to send together, and return them as (transaction, guards) pairs.

    A guard is an etcd comparison. It makes a transaction fail if the transaction arrives out of order or at the wrong
    cluster.

    Args:
        waiting: The unwritten transactions, in order. The function chooses from the front and removes nothing.
        limit: The maximum number of transactions to return.
        first_guards: The guards for the first transaction. They check only that the transaction has reached the right
            cluster.
    """
    window: list[tuple[PendingTxn, Guards]] = []
    builder = GuardBuilder(first_guards)
    guards: Guards | None = first_guards
    size = 0
    for txn in waiting:
        size += sum(operation.ByteSize() for operation in txn.operations)
        if window and (guards is None or not txn.atomic or size > MAX_BYTES or len(window) == limit):
            break
        window.append((txn, guards or []))
        guards = builder.add(txn) if txn.atomic else None
    return window


class GuardBuilder:
    """Builds the guards for a group of transactions that are sent without waiting for each other's responses.

    A guard is an etcd comparison. It makes a transaction fail if the transaction arrives out of order or at the wrong
    cluster.

    ``first_guards`` lists the guards for the group's first transaction. Those guards check only that the transaction
    has reached the right cluster.
    """

    def __init__(self, first_guards: Guards) -> None:
        self._has_identity_guard = bool(first_guards)
        self._changes = {each.key: each for each in first_guards}  # guards that still hold
        self._touched: set[bytes] = set()

    def add(self, txn: PendingTxn) -> Guards | None:
        """Record the transaction ``txn``, and return etcd comparisons that check whether ``txn`` was applied.

        The next transaction uses these comparisons as its condition, so the destination cluster cannot apply the two
        transactions out of order. Return None if no suitable comparison exists.
        """
        # If ``txn`` only deletes keys, the guard checks that one of those keys is gone. Pick a key that no earlier
        # transaction in flight changes. For example, a key that is yet to be created would already look deleted.
        keys = list(map(operation_key, txn.operations))
        gone = next((key for key in keys if key not in self._touched), None)
        self._touched.update(keys)
        for key in keys:
            self._changes.pop(key, None)
        put = {
            operation_key(each): _mod_revision_guard(operation_key(each), txn.revision)
            for each in txn.operations
            if is_put(each)
        }
        self._changes |= put
        newest = list(self._changes.values())[-1:]
        if put:
            return newest
        if gone is None or (self._has_identity_guard and not newest):
            return None
        # The deleted key is also absent in most wrong clusters. The second guard, ``newest``, therefore checks for a
        # change that only the destination has.
        return [_mod_revision_guard(gone, 0), *newest]


def _mod_revision_guard(key: bytes, revision: int) -> rpc.Compare:
    return rpc.Compare(result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=key, mod_revision=revision)


def is_put(operation: rpc.RequestOp) -> bool:
    """Return whether an operation is a put, as opposed to a delete."""
    return operation.HasField("request_put")


def operation_key(operation: rpc.RequestOp) -> bytes:
    """Return the key of a put or a delete."""
    return operation.request_put.key if is_put(operation) else operation.request_delete_range.key


def _write_pipelined(cluster: ClusterClient, window: Sequence[tuple[PendingTxn, Guards]]) -> Iterator[int]:
    """Send all transactions in ``window`` concurrently, and yield the revision of each applied transaction.

    If a request fails, the function waits for the other requests before it raises an exception. The exception is
    WriteOutcomeUnknown if the outcome of any request is unknown, and otherwise the first grpc.RpcError.
    """
    requests = [rpc.TxnRequest(success=txn.operations, compare=guards) for txn, guards in window]
    responses = cluster.call_pipelined(TXN, requests, rpc.TxnResponse.FromString, RESPONSE_TIMEOUT_SECONDS)
    errors = [response for response in responses if isinstance(response, grpc.RpcError)]
    for (txn, _), response in zip(window, responses, strict=True):
        if isinstance(response, grpc.RpcError) or not response.succeeded:
            break
        cluster.identity.record_write(txn.operations, response.header.revision)
        yield response.header.revision
    # WriteOutcomeUnknown takes priority, because the caller must let such a write finish before it retries.
    for error in errors:
        if error.code() in RETRYABLE_CODES:
            raise WriteOutcomeUnknown(error_message(error)) from None
    if errors:
        raise errors[0]
