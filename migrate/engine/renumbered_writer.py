"""Write transactions in order to a destination that has its own revision numbers.

Revisions cannot prove the order there, because other clients may write too. Instead, each transaction of a pipelined
run writes its number to the padding key and requires the number of its predecessor. The last one deletes the key.
"""

from __future__ import annotations

import secrets
import time
from collections import deque
from collections.abc import Callable, Iterable
from itertools import takewhile

from pyetcd.pb import rpc_pb2 as rpc

from .operations import delete, fails_when_late, merge_transactions, operation_key, put, unchanged_since
from .ordering_guards import PendingTxn, make_pending_txn
from .origin import History, read_key
from .target_writer import Guards, TargetWriter
from .transaction_pipeline import SLICE_SECONDS, Pipeline

MERGE_ABOVE = 16  # Fewer waiting transactions are written separately, which needs no padding.
PADDING_COST = 32  # Padding takes about as long as this number of pipelined transactions.
SHORTEST_RUN = 3


class NumberedOrder:
    """Implements ``Order`` with a counter in ``key``. ``reported`` counts the transactions known to be applied."""

    def __init__(self, writer: TargetWriter, key: bytes, transactions: list[PendingTxn]) -> None:
        token = secrets.token_hex(8).encode()  # This also proves that a request has reached the right cluster.
        self.marks = [b"%b/%d" % (token, number) for number in range(len(transactions) - 1)]
        counts = [*(put(key, mark) for mark in self.marks), delete(key)]
        self.transactions = [
            txn._replace(operations=[*txn.operations, count]) for txn, count in zip(transactions, counts, strict=True)
        ]
        self.reported = 0
        self._writer = writer
        self._key = key
        self._earlier: list[dict[bytes, int]] = []  # For the keys of each transaction, the last one that changed them.
        changed: dict[bytes, int] = {}
        for number, txn in enumerate(transactions):
            self._earlier.append({each: changed.get(each, -1) for each in map(operation_key, txn.operations)})
            changed.update(dict.fromkeys(self._earlier[-1], number))
        self._saved = writer.ownership.save_foreign_values(list(changed))

    def may_send(self, number: int, acknowledged: int) -> bool:
        """Hold back the last transaction, so that a missing counter shows whether none or all were applied."""
        return acknowledged > 0 or number < len(self.marks)

    def guards(self, number: int, acknowledged: int) -> Guards:
        ownership, existing = self._writer.ownership, self.transactions[number].existing
        unchanged = [
            ownership.guard(key, self._saved.get(key, 0))
            if earlier < acknowledged
            else unchanged_since(key, ownership.revision + 1 + earlier - acknowledged)  # Its lowest possible revision.
            for key, earlier in self._earlier[number].items()
        ]
        if number:
            return [rpc.Compare(target=rpc.Compare.VALUE, key=self._key, value=self.marks[number - 1]), *unchanged]
        return [*self._writer.identity_guards(), fails_when_late(existing, ownership.revision), *unchanged]

    def is_expected(self, number: int, revision: int) -> bool:
        return True

    def count_applied(self) -> int:
        """Read how many transactions the destination has, after responses were lost."""
        if (counter := read_key(self._writer.cluster.range, self._key)) is None:
            return len(self.transactions) if self.reported else 0
        return self.marks.index(counter.value) + 1 if counter.value in self.marks else self.reported


class RenumberedWriter:
    """Reports each applied transaction to ``on_applied``.

    Args:
        padding_key: The key for the counter, or b"" if the destination must not get an additional key.
        shortest_run: The number of waiting transactions from which the counter is used.
    """

    def __init__(
        self,
        writer: TargetWriter,
        padding_key: bytes,
        shortest_run: int,
        raise_revision: Callable[[int], None],
        on_applied: Callable[[PendingTxn], None],
    ) -> None:
        self._writer = writer
        self._pipeline = Pipeline(writer)
        self._key = padding_key
        self._shortest_run = shortest_run
        self._raise_revision = raise_revision
        self._on_applied = on_applied
        self._interrupted: NumberedOrder | None = None

    def write_some(self, history: History, *, needs_floor: bool) -> bool:
        """Write the first transactions of ``history``, none of which is empty. Return whether all were written."""
        waiting = deque(make_pending_txn(*each) for each in self._merge(history, needs_floor))
        self._writer.grant_leases(each for txn in waiting for each in txn.operations)
        if self._key:
            self._raise_revision(_floor(txn.revision for txn in waiting))
        deadline = time.monotonic() + SLICE_SECONDS
        while waiting:
            run = list(takewhile(self._can_be_numbered, waiting))
            count = self._write_run(run, deadline) if len(run) >= self._shortest_run else 0
            if not count:
                self._write_alone(waiting[0])
            for _ in range(count or 1):
                waiting.popleft()
            if time.monotonic() > deadline:
                break
        return not waiting

    def finish_interrupted_run(self) -> None:
        """Report the transactions whose responses were lost, because repeating them would bring back old values."""
        if (order := self._interrupted) is not None:
            applied = order.count_applied()
            self._writer.cluster.identity.check_still_same()
            self._interrupted = None
            for txn in order.transactions[order.reported : applied]:
                self._writer.ownership.suspect(kv for _, kv in txn.changes)  # A client can also delete the counter.
                self._on_applied(txn)

    def _merge(self, history: History, needs_floor: bool) -> History:
        """Merge transactions, unless the padding for the lost revisions would cost more than the merging saves."""
        if len(history) <= MERGE_ABOVE:
            return history
        merged, revision = list(merge_transactions(history)), self._writer.ownership.revision
        needs_padding = self._key and needs_floor and _floor(last for last, _ in merged) > revision
        return history if needs_padding and len(history) < 2 * len(merged) + PADDING_COST else merged

    def _can_be_numbered(self, txn: PendingTxn) -> bool:
        return bool(self._key) and txn.fits and not (txn.recreated or self._key in map(operation_key, txn.operations))

    def _write_run(self, run: list[PendingTxn], deadline: float) -> int:
        self._raise_revision(_floor(txn.revision for txn in run))
        order = NumberedOrder(self._writer, self._key, run)
        try:
            for _ in self._pipeline.write(order, deadline):
                self._on_applied(run[order.reported])
                order.reported += 1
        except Exception:
            self._interrupted, self._writer.ownership.suspects[self._key] = order, True
            raise
        if 0 < order.reported < len(run):
            self._writer.ownership.suspects[self._key] = True  # This stays if the deletion fails.
            self._writer.write([delete(self._key)])
            del self._writer.ownership.suspects[self._key]
        return order.reported

    def _write_alone(self, txn: PendingTxn) -> None:
        self._raise_revision(txn.revision - 1)
        self._writer.write(list(map(delete, txn.recreated)))  # These keys need a new create revision.
        self._writer.write(txn.operations, b"" if txn.recreated else txn.existing)
        self._on_applied(txn)


def _floor(revisions: Iterable[int]) -> int:
    """Return the revision after which consecutive transactions get at least these revisions."""
    return max((revision - count for count, revision in enumerate(revisions, 1)), default=0)
