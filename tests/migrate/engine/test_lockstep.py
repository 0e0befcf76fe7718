"""Pipelined transactions give the target the same history, in whichever order the target receives them."""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from contextlib import nullcontext
from unittest.mock import Mock

import grpc
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.migrate.engine.ordering_guards import add_guards, make_pending_txn
from pyetcd.migrate.engine.origin import Changes
from pyetcd.migrate.engine.target_writer import TargetWriter
from pyetcd.migrate.engine.transaction_pipeline import MAX_IN_FLIGHT, Gap, LockstepWriter

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.endpoint_check import NoIdentityCheck
from pyetcd.remote_cluster.errors import WriteOutcomeUnknown

KEYS = (b"a", b"b", b"c", b"d")
operation = st.tuples(st.sampled_from(KEYS), st.booleans())
History = list[tuple[int, Changes]]


class Future:
    """The cluster applies requests only while the writer waits, so no result depends on the time."""

    def __init__(self, cluster, request):
        self.cluster, self.request, self.body, self.error = cluster, request, None, None

    @property
    def status(self):
        return self.error or self.body

    def exception(self, timeout=None):
        cluster = self.cluster
        while self in cluster.pending:
            if timeout is not None and (cluster.order is None or cluster.order.random() < 0.6):
                raise grpc.FutureTimeoutError
            chosen = cluster.pending.pop(cluster.order.randrange(len(cluster.pending)) if cluster.order else 0)
            try:
                chosen.body = cluster.txn(chosen.request)
            except grpc.RpcError as error:
                chosen.error = error
        return self.error

    def result(self):
        if self.exception():
            raise self.error
        return self.body


class Cluster:
    """A fake cluster that reorders requests unless ``order`` is None. ``held`` maps keys to mod revisions."""

    identity, endpoint = NoIdentityCheck(), "fake"
    pause_for_retry = staticmethod(lambda *_: True)

    def __init__(self, order=None, errors=()):
        self.held, self.pending, self.order, self.errors = {}, [], order, dict(errors)
        self.revision, self.calls, self.most_in_flight = 1, 0, 0

    def start(self, request, _):
        self.pending.append(Future(self, request))
        self.most_in_flight = max(self.most_in_flight, len(self.pending))
        return self.pending[-1]

    def txn(self, request: rpc.TxnRequest) -> bytes:
        self.calls += 1
        if self.calls in self.errors:
            raise self.errors[self.calls]
        response = rpc.TxnResponse(succeeded=all(map(self.holds, request.compare)))
        if response.succeeded and self.apply(request.success):
            self.revision += 1
            response.responses.add().response_put.SetInParent()
        response.header.revision = self.revision
        return response.SerializeToString()

    def holds(self, guard: rpc.Compare) -> bool:
        actual = self.held.get(guard.key, 0)
        if guard.target == guard.VERSION:
            return actual > 0
        return actual < guard.mod_revision if guard.result == guard.LESS else actual == guard.mod_revision

    def apply(self, operations: Sequence[rpc.RequestOp]) -> bool:
        changed = False
        for each in operations:
            if each.HasField("request_put"):
                self.held[each.request_put.key] = self.revision + 1
                changed = True
            else:
                changed = self.held.pop(each.request_delete_range.key, None) is not None or changed
        return changed


def write_all(cluster, history, leases=None):
    ownership = Mock(revision=0, read_revision=lambda: cluster.revision)
    target = TargetWriter(cluster, leases or Mock(), ownership)
    target.connection = Mock(calls=lambda _: nullcontext(cluster.start))
    writer = LockstepWriter(target)
    while history:
        for pair in writer.write_some(history):
            yield pair
            history = history[1:]


def history_of(transactions: list[list[tuple[bytes, bool]]]) -> tuple[History, dict[bytes, int]]:
    """Return the effective changes, as a watch would report them, and the final mod revisions."""
    held: dict[bytes, int] = {}
    history: History = []
    for transaction in transactions:
        revision = len(history) + 2
        changes = []
        for key, deleted in dict(transaction).items():
            if deleted and held.pop(key, None) is None:
                continue
            if not deleted:
                held[key] = revision
            changes.append((deleted, kv.KeyValue(key=key, mod_revision=revision).SerializeToString()))
        if changes:
            history.append((revision, changes))
    return history, held


histories = st.lists(st.lists(operation, min_size=1, max_size=3), max_size=40).map(history_of)
IDENTITY = [rpc.Compare(target=rpc.Compare.MOD, key=b"recent", mod_revision=1)]
PUTS, _ = history_of([[(KEYS[n % 4], False)] for n in range(600)])


def guarded(history):
    return list(
        add_guards([make_pending_txn(*each) for each in history], history[0][0] - 1 if history else 1, IDENTITY)
    )


@given(histories, st.integers())
def test_transactions_keep_their_revisions_even_if_they_arrive_out_of_order(made, seed):
    (history, held), cluster = made, Cluster(random.Random(seed))
    assert list(write_all(cluster, history)) == [(revision, revision) for revision, _ in history]
    assert cluster.held == held and not cluster.pending


@given(histories)
def test_guards_hold_only_directly_after_the_predecessor_and_never_in_another_cluster(made):
    steps, cluster = guarded(made[0]), Cluster()
    cluster.held[b"recent"] = 1
    for number, due in enumerate(steps):
        sent = [each for each in steps[number:] if each.after <= cluster.revision]
        assert [each for each in sent if all(map(cluster.holds, each.order + each.unchanged))] == [due]
        assert not all(map(Cluster().holds, due.order))
        cluster.txn(rpc.TxnRequest(success=due.txn.operations))


def test_deletions_of_older_keys_wait_for_no_response():
    history, _ = history_of([[(key, is_deleted)] for is_deleted in (False, True) for key in KEYS])
    assert {each.after for each in guarded(history[4:])} == {5}


def test_transactions_that_stay_in_order_fill_the_window_and_are_sent_once():
    cluster = Cluster()
    assert len(list(write_all(cluster, PUTS))) == cluster.calls == 600
    assert cluster.most_in_flight == MAX_IN_FLIGHT


def test_leases_are_granted_together_ahead_of_their_keys():
    history = [(n, [(False, kv.KeyValue(key=b"k", lease=n).SerializeToString())]) for n in range(2, 6)]
    next(write_all(Cluster(), history, leases := Mock()))
    leases.ensure_granted.assert_called_once_with({2, 3, 4, 5})


def test_requests_that_an_overloaded_member_rejects_are_repeated():
    busy = CallEnded(grpc.StatusCode.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
    cluster = Cluster(errors=dict.fromkeys(range(2, 12), busy))
    assert list(write_all(cluster, PUTS[:4])) == [(n, n) for n in range(2, 6)]


def test_lost_response_is_an_error_after_the_earlier_transactions_are_reported():
    """The transaction with the lost response may still be applied, which must not happen after its own retry."""
    cluster = Cluster(errors={2: CallEnded(grpc.StatusCode.UNAVAILABLE, "connection lost")})
    results = write_all(cluster, PUTS[:4])
    assert next(results) == (2, 2)
    with pytest.raises(WriteOutcomeUnknown):
        next(results)
    assert cluster.calls == 4 and not cluster.pending


@pytest.mark.parametrize("needed", [0.0003, 0.004])
def test_gap_settles_just_above_the_gap_that_prevents_reordering(needed):
    gap = Gap()
    for _ in range(1000):
        gap.record_reordering(0.03) if gap.seconds < needed else gap.record_success()
    assert 0.9 * needed < gap.seconds < 1.5 * needed


def test_gap_that_is_longer_than_a_round_trip_shrinks(monkeypatch):
    gap, respond = Gap(), Future.exception
    gap.seconds = 0.01
    monkeypatch.setattr("pyetcd.migrate.engine.transaction_pipeline.Gap", lambda: gap)
    monkeypatch.setattr(Future, "exception", lambda self, timeout=None: time.sleep(timeout or 0) or respond(self))
    assert len(list(write_all(Cluster(), PUTS[:10]))) == 10
    assert gap.seconds < 0.01


def test_requests_have_no_gap_until_one_is_reordered_and_lose_it_again():
    gap = Gap()
    gap.record_success()
    assert gap.seconds == 0
    gap.record_reordering(0.03)
    assert gap.seconds > 0
    for _ in range(1000):
        gap.record_success()
    assert gap.seconds == 0
