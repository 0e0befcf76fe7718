"""Pipelined transactions give the target the same history, in whichever order the target receives them."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any, cast
from unittest.mock import Mock

import grpc
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.migrate.reverse.leases import LeaseReplicator
from pyetcd.migrate.reverse.origin import Changes
from pyetcd.migrate.reverse.target_writer import TargetWriter
from pyetcd.migrate.reverse.transaction_pipeline import MAX_IN_FLIGHT, LockstepWriter, make_pending_txn, next_window

from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.endpoint_check import NoIdentityCheck
from pyetcd.remote_cluster.errors import WriteOutcomeUnknown

KEYS = (b"a", b"b", b"c", b"d")
operation = st.tuples(st.sampled_from(KEYS), st.booleans())
History = list[tuple[int, Changes]]


class Cluster:
    """A fake cluster that applies pipelined transactions in random order. ``held`` maps keys to mod revisions."""

    identity = NoIdentityCheck()

    def __init__(self, order: random.Random) -> None:
        self.held: dict[bytes, int] = {}
        self.revision = 1
        self.order = order
        self.calls = 0

    def call_pipelined(self, _: str, requests: Sequence[Any], decode: Callable[[bytes], Any], __: float) -> list[Any]:
        answers: dict[int, Any] = {}
        for n in self.order.sample(range(len(requests)), len(requests)):
            answers[n] = decode(self.txn(requests[n]))
        return [answers[n] for n in range(len(requests))]

    def call_once(self, _: str, request: Any, decode: Callable[[bytes], Any], timeout: float) -> Any:
        return decode(self.txn(request))

    def txn(self, request: rpc.TxnRequest) -> bytes:
        self.calls += 1
        response = rpc.TxnResponse(succeeded=all(map(self.holds, request.compare)))
        if response.succeeded and self.apply(request.success):
            self.revision += 1
            response.responses.add().response_put.SetInParent()
        response.header.revision = self.revision
        return response.SerializeToString()

    def holds(self, guard: rpc.Compare) -> bool:
        actual = self.held.get(guard.key, 0)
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


class NoLeases:
    def ensure_granted(self, ids: set[int]) -> None:
        assert not ids


def way_to(cluster: Cluster) -> LockstepWriter:
    return LockstepWriter(TargetWriter(cast(ClusterClient, cluster), cast(LeaseReplicator, NoLeases()), Mock()))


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


@given(st.lists(st.lists(operation, min_size=1, max_size=3), max_size=40), st.randoms(use_true_random=False))
def test_pipelined_transactions_keep_their_original_revisions_even_if_they_arrive_out_of_order(
    transactions: list[list[tuple[bytes, bool]]], order: random.Random
) -> None:
    history, held = history_of(transactions)
    cluster = Cluster(order)
    way = way_to(cluster)
    told = list(way.write_all(history))
    assert told == [(revision, revision) for revision, _ in history]
    assert cluster.held == held
    assert cluster.calls <= 2 * len(history) + 1


class Recognised(NoIdentityCheck):
    """An identity check whose guard requires a change that copies of the cluster do not have."""

    def txn_guard(self) -> rpc.Compare:
        equal, mod = rpc.Compare.EQUAL, rpc.Compare.MOD
        return rpc.Compare(result=equal, target=mod, key=b"recent", mod_revision=1)


@given(st.lists(st.lists(operation, min_size=1, max_size=3), max_size=40))
def test_replicated_transactions_fail_if_they_reach_the_wrong_cluster(
    transactions: list[list[tuple[bytes, bool]]],
) -> None:
    """The connection can switch to a copy between two transactions, so the copy must reject each one on its own."""
    history, _ = history_of(transactions)
    waiting = [make_pending_txn(revision, changes) for revision, changes in history]
    while waiting:
        window = next_window(waiting, MAX_IN_FLIGHT, [Recognised().txn_guard()])
        for step, guards in window:
            copy = Cluster(random.Random(1))
            copy.txn(rpc.TxnRequest(compare=guards, success=step.operations))
            assert copy.revision == 1 and not copy.held
        del waiting[: len(window)]


def test_deletes_are_pipelined_even_if_each_delete_must_check_the_cluster_identity() -> None:
    """The extra comparison checks that the transaction reached the intended cluster."""
    history, _ = history_of([[(KEYS[n], False)] for n in range(4)] + [[(KEYS[n], True)] for n in range(4)])
    deletes = [make_pending_txn(revision, changes) for revision, changes in history[4:]]
    assert len(next_window(deletes, MAX_IN_FLIGHT, [Recognised().txn_guard()])) == 4


def test_transactions_are_sent_only_once_if_the_target_cluster_receives_them_in_order() -> None:
    history, _ = history_of([[(KEYS[n % 4], False)] for n in range(200)])

    class InOrder(random.Random):
        def sample(self, population: Any, k: int, *, counts: Any = None) -> list[Any]:
            return list(population)

    cluster = Cluster(InOrder())
    way = way_to(cluster)
    assert len(list(way.write_all(history))) == 200
    assert cluster.calls == 200
    assert way.window_size == MAX_IN_FLIGHT


class Lost(grpc.RpcError):
    """The error for a request that got no response."""

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        return "connection lost"


def test_reverse_replication_fails_instead_of_retrying_if_a_transaction_response_is_lost() -> None:
    """The transaction with the lost response may still be applied, which must not happen after its own retry."""
    history, _ = history_of([[(KEYS[n], False)] for n in range(4)])

    class Losing(Cluster):
        def call_pipelined(self, *given: Any) -> list[Any]:
            answers = super().call_pipelined(*given)
            refused = rpc.TxnResponse(succeeded=False)
            return [answers[0], refused, refused, Lost()]

    way = way_to(Losing(random.Random(1)))
    way.window_size = 4
    told = []
    with pytest.raises(WriteOutcomeUnknown):
        for revision, _ in way.write_all(history):
            told.append(revision)
    assert told == [2]
