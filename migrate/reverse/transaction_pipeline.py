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
from contextlib import suppress
from typing import NamedTuple

from pyetcd.pb import rpc_pb2 as rpc

from .large_deletions import write_in_one_revision
from .operations import MAX_BYTES, MAX_OPS, as_operations, is_put, operation_key
from .origin import Changes
from .target_writer import Guards, TargetWriter, TooLarge

MAX_IN_FLIGHT = 64  # maximum number of transactions in flight


class PendingTxn(NamedTuple):
    """A transaction that is waiting to be replicated to the destination cluster.

    ``is_exact`` is false if the transaction changes a key twice, which a request cannot do. ``is_small`` is true if the
    transaction is also certain to fit within etcd's default request limits.
    """

    revision: int
    operations: list[rpc.RequestOp]
    is_exact: bool
    is_small: bool


class LockstepWriter:
    """Replicates transactions without merging them, so that they keep their revision numbers.

    Several transactions can be in flight at the same time. ``self.window_size`` is the current maximum number of
    transactions in flight.
    """

    def __init__(self, writer: TargetWriter) -> None:
        self.writer = writer
        self.window_size = 1

    def write_all(self, changes: Iterable[tuple[int, Changes]]) -> Iterator[tuple[int, int]]:
        """Write the transactions in ``changes`` to the destination cluster, in order.

        For each written transaction, yield (original revision, revision in the destination). The two revisions are
        equal unless another client writes to the destination. The second revision is 0 if the destination cannot apply
        the transaction as one revision. Before the method raises an error, it yields every transaction that is known to
        be written.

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
            window = next_window(waiting, self.window_size, self.writer.identity_guards())
            written = 0
            for revision in self._write(window):
                written += 1
                yield waiting.popleft().revision, revision
            self._adjust_window(len(window), written)

    def _write(self, window: Sequence[tuple[PendingTxn, Guards]]) -> Iterator[int]:
        first, _ = window[0]
        if len(window) > 1:
            guarded = [(txn.operations, [*guards, _not_applied_guard(txn)]) for txn, guards in window]
            with suppress(TooLarge):  # The window shrinks until the rejected transaction is sent alone.
                yield from self.writer.write_pipelined(guarded)
        elif first.is_exact:
            yield write_in_one_revision(self.writer, first.operations, [_not_applied_guard(first)])
        else:
            yield 0

    def _adjust_window(self, sent: int, written: int) -> None:
        if written < sent:
            self.window_size = written + 1
        else:
            self.window_size = min(max(self.window_size, 2 * sent), MAX_IN_FLIGHT)


def make_pending_txn(revision: int, changes: Changes) -> PendingTxn:
    operations, _ = as_operations(changes)
    fits = len(operations) <= MAX_OPS and sum(operation.ByteSize() for operation in operations) <= MAX_BYTES
    is_exact = len(operations) == len(changes)
    return PendingTxn(revision, operations, is_exact, is_exact and fits)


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
        if window and (guards is None or not txn.is_small or size > MAX_BYTES or len(window) == limit):
            break
        window.append((txn, guards or []))
        guards = builder.add(txn) if txn.is_small else None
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


def _not_applied_guard(txn: PendingTxn) -> rpc.Compare:
    """Return a guard against repeating ``txn`` in the origin, which passes all other guards of its exact copy."""
    key = operation_key(max(txn.operations, key=is_put))
    return rpc.Compare(result=rpc.Compare.LESS, target=rpc.Compare.MOD, key=key, mod_revision=txn.revision)
