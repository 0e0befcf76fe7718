"""Faults around a compaction."""

from __future__ import annotations

import time
from contextlib import suppress

import grpc
from pyetcd.pb import rpc_pb2

from ..background_load import flood
from ..consistency import check_revisions
from .target import FaultTarget

BATCH = 1000  # the number of revisions that etcd compacts in one batch


def compact(victim: FaultTarget) -> None:
    victim.compact(victim.crowd.read_on(), physical=victim.random.random() < 0.5)


def kill_in_compaction(victim: FaultTarget) -> None:
    victim.compact(victim.crowd.read_on())
    victim.wait(0.0, 0.15)
    victim.crash()


def compact_at_a_delete(victim: FaultTarget) -> None:
    """Compact at the revision of a delete, and start a watch at that revision."""
    with victim.crowd.silent():
        victim.crowd.leases.revoke_all(victim.node)
        if edge := _put_and_delete(victim):
            victim.compact(edge, physical=True)
            _watch_from(victim, edge)


def kill_behind_a_compacted_delete(victim: FaultTarget) -> None:
    """Compact at a delete, kill the member before it records the compaction as finished, and watch from the delete."""
    with victim.crowd.silent():
        victim.crowd.leases.revoke_all(victim.node)
        _fill_a_batch(victim, but=2)
        if edge := _put_and_delete(victim):
            victim.compact(edge)
            victim.wait(0.0, 0.05)
            victim.crash()
            time.sleep(0.3)  # an unfinished compaction resumes
            _watch_from(victim, edge)


def _fill_a_batch(victim: FaultTarget, but: int) -> None:
    """Write until the stored revisions are ``but`` short of full batches.

    After a full batch, etcd sleeps before it finishes the compaction.
    """
    compacted = victim.compact(victim.crowd.read_on(), physical=True)
    request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", count_only=True, revision=compacted)
    kept = victim.node.call("KV/Range", request, rpc_pb2.RangeResponse)
    stored = kept.count + kept.header.revision - compacted
    flood(victim.node.channel, range(-(stored + but) % BATCH))


def _put_and_delete(victim: FaultTarget) -> int:
    """Put and delete a key, and read the history up to the delete. Return its revision, or 0 if a request failed."""
    hand, key = victim.crowd.hand, victim.crowd.load.prefix + b"0"
    answered = all(hand.call(kind, key) for kind in ("get", "cas", "delete"))
    deleted = answered and hand.history[-1].kind == "delete" and hand.history[-1].seen == (hand.newest_told, 1)
    return victim.crowd.read_to(hand.newest_told) if deleted else 0


def _watch_from(victim: FaultTarget, edge: int) -> None:
    victim.crowd.watch(f"from the compacted revision {edge}", victim.node, edge)
    time.sleep(0.3)  # lets the watch be served before the next compaction


def compacted_read_in_transaction(victim: FaultTarget) -> None:
    """Send one member a transaction that reads a compacted revision and writes. All members must reject it."""
    check_revisions(victim.cluster)
    gone = victim.compact(victim.crowd.read_on(), physical=True) - 1
    read = rpc_pb2.RequestOp(request_range={"key": b"x", "revision": gone})
    request = rpc_pb2.TxnRequest(success=[read, rpc_pb2.RequestOp(request_put={"key": b"forbidden"})])
    with suppress(grpc.RpcError):
        victim.node.call("KV/Txn", request, rpc_pb2.TxnResponse)
    check_revisions(victim.cluster)
