"""Repeat transactions with their revision numbers, without waiting for each response.

A transaction keeps its revision only if all are applied separately and in order. etcd reorders a burst of requests, so
the requests of the sliding window have guards (ordering_guards.py), and after the first reordering, a short gap
separates them. pyetcd keeps their order, so it gets them without gaps. A failed guard costs one round trip, because the
requests behind it fail too and are sent again.

A transaction is sent again only after its failure has arrived. A second copy in flight could be applied after a later
transaction has deleted its key.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterator
from heapq import heappop, heappush
from itertools import takewhile
from typing import NamedTuple, Protocol

import grpc
from pyetcd.grpc_client.pipelined_calls import PendingCall
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN

from .large_deletions import write_in_one_revision
from .operations import MAX_BYTES, fails_when_late, is_put, operation_key, unchanged_since
from .ordering_guards import GuardedTxn, PendingTxn, add_guards, expiring_guards, make_pending_txn
from .origin import History
from .target_writer import Guards, TargetWriter, is_rejection, raise_first_error
from .write_connection import Start

FIRST_IN_FLIGHT, MAX_IN_FLIGHT, MAX_IN_FLIGHT_WITH_GAPS = 8, 256, 128
SLICE_SECONDS = 1.0  # After this time, the window drains, so that the engine can save its progress or stop.
FIRST_GAP, MIN_GAP = 0.001, 0.00005
ADAPTATION = 0.02
LOSS_RATIO = 0.4


class Order(Protocol):
    """Keeps consecutive transactions in order. The first ``acknowledged`` of them are known to be applied."""

    transactions: list[PendingTxn]

    def may_send(self, number: int, acknowledged: int) -> bool: ...

    def guards(self, number: int, acknowledged: int) -> Guards: ...

    def is_expected(self, number: int, revision: int) -> bool:
        """Return whether the guards of later transactions are still valid if this one has got ``revision``."""


class Gap:
    """The seconds between two requests. The gap settles where reordering costs LOSS_RATIO times as much as the gaps."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._in_order = 0

    @property
    def max_in_flight(self) -> int:
        """Without a gap, the window opens gradually, because a reordering wastes the whole window."""
        return MAX_IN_FLIGHT_WITH_GAPS if self.seconds else min(FIRST_IN_FLIGHT + self._in_order, MAX_IN_FLIGHT)

    def record_success(self) -> None:
        self._in_order = 0 if self.seconds else self._in_order + 1
        self.seconds *= (1 - ADAPTATION * LOSS_RATIO) if self.seconds > MIN_GAP else 0

    def record_reordering(self, lost_seconds: float) -> None:
        self.seconds += min(ADAPTATION * lost_seconds, self.seconds / 2) if self.seconds else FIRST_GAP


class Pipeline:
    """Sends runs of transactions, and keeps what it has learned about the connection between them."""

    def __init__(self, writer: TargetWriter) -> None:
        self._writer = writer
        self._gap = Gap()
        self._term = 0

    def write(self, order: Order, deadline: float) -> Iterator[int]:
        """Grant all leases, write the first transactions, and yield their revisions in the destination."""
        self._writer.announce([each for txn in order.transactions for each in txn.operations])
        with self._writer.connection.calls(TXN) as start:
            window = Window(self._writer, self._gap, order, start)
            yield from window.run(deadline)
        if window.term > self._term > 0:  # A follower reorders more of the requests that it forwards.
            self._writer.cluster.switch_to_leader()
        self._term = max(self._term, window.term)


class RevisionOrder:
    """Implements ``Order`` in lockstep. ``busy_key`` is a key that was updated recently."""

    def __init__(self, writer: TargetWriter, transactions: list[PendingTxn], busy_key: bytes) -> None:
        self.transactions = transactions
        self._writer = writer
        self._busy_key = busy_key
        self._upcoming = add_guards(transactions, transactions[0].revision - 1, writer.identity_guards())
        self._guarded: list[GuardedTxn] = []

    def may_send(self, number: int, acknowledged: int) -> bool:
        return self._step(number).after < self.transactions[acknowledged].revision

    def guards(self, number: int, acknowledged: int) -> Guards:
        step = self._step(number)
        guards = [*(self._writer.identity_guards() if number == acknowledged else step.order), *step.unchanged]
        following = [txn.operations[0].request_put.key for txn in self.transactions[number + 1 : number + 2]]
        return guards + expiring_guards(step.txn, [self._busy_key, *following], guards)

    def is_expected(self, number: int, revision: int) -> bool:
        return revision == self.transactions[number].revision

    def _step(self, number: int) -> GuardedTxn:
        if number == len(self._guarded):
            self._guarded.append(next(self._upcoming))
        return self._guarded[number]


class LockstepWriter:
    """Writes each transaction of the origin as one revision of the destination."""

    def __init__(self, writer: TargetWriter) -> None:
        self._writer = writer
        self._pipeline = Pipeline(writer)
        self._busy_key = b""

    def write_some(self, history: History) -> Iterator[tuple[int, int]]:
        """Write the first transactions of ``history``, and yield their revisions in the origin and the destination.

        The last pair differs if another client has written to the destination. Its second revision is 0 if the
        destination cannot apply the transaction as one revision. The errors are those of ``TargetWriter``.
        """
        waiting, deadline = deque(make_pending_txn(*each) for each in history), time.monotonic() + SLICE_SECONDS
        updated = (kv.key for txn in reversed(waiting) for _, kv in txn.changes if kv.version > 1)
        self._busy_key = next(updated, self._busy_key)
        while waiting:
            for revision in self._write_next(waiting, deadline):
                expected = waiting.popleft().revision
                yield expected, revision
                if revision != expected:
                    return
            if time.monotonic() > deadline or (waiting and self._writer.ownership.revision >= waiting[0].revision):
                return

    def _write_next(self, waiting: deque[PendingTxn], deadline: float) -> Iterator[int]:
        txn = waiting[0]
        if small := list(takewhile(lambda each: each.fits and each.is_exact, waiting)):
            yield from self._pipeline.write(RevisionOrder(self._writer, small, self._busy_key), deadline)
            if not waiting or waiting[0] is not txn:
                return
        key = txn.existing or operation_key(max(txn.operations, key=is_put))
        not_applied = [unchanged_since(key, txn.revision - 1), fails_when_late(txn.existing, txn.revision - 1)]
        if self._writer.ownership.read_revision() >= txn.revision:  # One guard cannot protect all its keys.
            return
        yield write_in_one_revision(self._writer, txn.operations, not_applied) if txn.is_exact else 0


class _Request(NamedTuple):
    number: int
    future: PendingCall
    sent_at: float
    is_due: bool  # Whether all earlier transactions were acknowledged, so that a failure is not a reordering.


class Window:
    """Sends consecutive small transactions. ``acknowledged`` counts those that are known to be applied."""

    def __init__(self, writer: TargetWriter, gap: Gap, order: Order, start: Start) -> None:
        self.acknowledged = self.term = 0
        self._writer = writer
        self._gap = gap
        self._order = order
        self._transactions = order.transactions
        self._start = start
        self._unsent = list(range(len(order.transactions)))  # A heap.
        self._in_flight: deque[_Request] = deque()
        self._applied: dict[int, rpc.TxnResponse] = {}
        self._errors: list[grpc.RpcError] = []
        self._bytes = 0
        self._last_number, self._sent_at = -1, 0.0
        self._is_ending = False

    def run(self, deadline: float) -> Iterator[int]:
        """Yield the revisions in the destination, up to the first unexpected one. No request is left in flight."""
        try:
            while self._in_flight or (self._unsent and not self._is_ending):
                delay = self._delay()
                if self._in_flight and self._has_response(delay):
                    self._receive(is_within_gap=bool(delay))
                    self._is_ending |= time.monotonic() > deadline
                else:
                    self._send()
                while (response := self._applied.pop(self.acknowledged, None)) is not None:
                    revision = self._writer.record_response(self._transactions[self.acknowledged].operations, response)
                    self.acknowledged += 1
                    if not self._order.is_expected(self.acknowledged - 1, revision):
                        self._drain()
                        yield revision
                        return
                    yield revision
        finally:
            self._drain()

    def _has_response(self, delay: float | None) -> bool:
        future = self._in_flight[0].future
        if delay == self._gap.seconds == 0:  # A poll would send each request on its own.
            return future.status is not None
        return _is_done(future, delay)

    def _drain(self) -> None:
        while self._in_flight:
            self._receive()
        errors, self._errors = self._errors, []
        raise_first_error(errors)

    def _delay(self) -> float | None:
        """Return the seconds until the next request, or None if a response must arrive first."""
        if self._is_ending or not self._unsent:
            return None
        number = self._unsent[0]
        if number == self.acknowledged:
            return 0.0
        size = self._bytes + self._transactions[number].size
        is_full = len(self._in_flight) >= self._gap.max_in_flight or size > MAX_BYTES
        # After a reordering, the transactions in between are still on their way to fail.
        if is_full or number > self._last_number + 1 or not self._order.may_send(number, self.acknowledged):
            return None
        return max(self._sent_at + self._gap.seconds - time.monotonic(), 0.0)

    def _send(self) -> None:
        number = heappop(self._unsent)
        txn, is_due = self._transactions[number], number == self.acknowledged
        guards = self._order.guards(number, self.acknowledged)
        future = self._start(rpc.TxnRequest(compare=guards, success=txn.operations), txn.operations)
        self._last_number, self._sent_at = number, time.monotonic()
        self._in_flight.append(_Request(number, future, self._sent_at, is_due))
        self._bytes += txn.size

    def _receive(self, *, is_within_gap: bool = False) -> None:
        """Handle the oldest request. ``is_within_gap`` says that its response has come before the end of a gap."""
        request = self._in_flight.popleft()
        self._bytes -= self._transactions[request.number].size
        if (error := request.future.exception()) is not None:
            self._is_ending = True
            if not is_rejection(error):  # A rejected transaction is sent alone next.
                self._errors.append(error)
            return
        response = rpc.TxnResponse.FromString(request.future.result())
        self.term = max(self.term, response.header.raft_term)
        if response.succeeded:
            self._applied[request.number] = response
            if not request.is_due or is_within_gap:  # A gap that is longer than a round trip must shrink.
                self._gap.record_success()
        elif request.is_due:
            self._is_ending = True
        else:
            heappush(self._unsent, request.number)
            if request.number == self.acknowledged:
                self._gap.record_reordering(time.monotonic() - request.sent_at)


def _is_done(future: PendingCall, timeout: float | None) -> bool:
    try:
        future.exception(timeout)
    except grpc.FutureTimeoutError:
        return False
    return True
