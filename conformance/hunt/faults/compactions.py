"""Faults around a compaction."""

from __future__ import annotations

import time
from contextlib import suppress

import grpc
from pyetcd.pb import rpc_pb2

from ..agreement import check_revisions
from ..full_load import flood
from .victim import Victim

BATCH = 1000  # revisions that etcd compacts in one step


def compact(victim: Victim) -> None:
    victim.compact(victim.crowd.read_on(), physical=victim.random.random() < 0.5)


def kill_in_compaction(victim: Victim) -> None:
    victim.compact(victim.crowd.read_on())
    victim.wait(0.0, 0.15)
    victim.crash()


def compact_at_a_delete(victim: Victim) -> None:
    """Have the history begin at a delete, and a watch begin there."""
    with victim.crowd.silent():
        victim.crowd.leases.revoke_all(victim.node)
        if edge := _put_and_delete(victim):
            victim.compact(edge, physical=True)
            _watch_from(victim, edge)


def kill_behind_a_compacted_delete(victim: Victim) -> None:
    """Kill a member that has compacted up to a delete, and has not noted yet that it is done; then watch from there."""
    with victim.crowd.silent():
        victim.crowd.leases.revoke_all(victim.node)
        _fill_a_batch(victim, but=2)
        if edge := _put_and_delete(victim):
            victim.compact(edge)
            victim.wait(0.0, 0.05)
            victim.crash()
            time.sleep(0.3)  # a compaction that was not finished goes on
            _watch_from(victim, edge)


def _fill_a_batch(victim: Victim, but: int) -> None:
    """Write until the stored revisions all but fill whole batches: after a full one etcd rests before it ends."""
    compacted = victim.compact(victim.crowd.read_on(), physical=True)
    request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", count_only=True, revision=compacted)
    kept = victim.node.call("KV/Range", request, rpc_pb2.RangeResponse)
    stored = kept.count + kept.header.revision - compacted
    flood(victim.node.channel, range(-(stored + but) % BATCH))


def _put_and_delete(victim: Victim) -> int:
    """Return the revision of the delete, up to which the history is read; 0 when a call got no answer."""
    hand, key = victim.crowd.hand, victim.crowd.load.prefix + b"0"
    answered = all(hand.call(kind, key) for kind in ("get", "cas", "delete"))
    deleted = answered and hand.history[-1].kind == "delete" and hand.history[-1].seen == (hand.newest_told, 1)
    return victim.crowd.read_to(hand.newest_told) if deleted else 0


def _watch_from(victim: Victim, edge: int) -> None:
    victim.crowd.watch(f"from the compacted revision {edge}", victim.node, edge)
    time.sleep(0.3)  # it is served before the next compaction


def compacted_read_in_transaction(victim: Victim) -> None:
    """Send one member a transaction that reads a compacted revision and writes: all members have to refuse it."""
    check_revisions(victim.cluster)
    gone = victim.compact(victim.crowd.read_on(), physical=True) - 1
    read = rpc_pb2.RequestOp(request_range={"key": b"x", "revision": gone})
    request = rpc_pb2.TxnRequest(success=[read, rpc_pb2.RequestOp(request_put={"key": b"forbidden"})])
    with suppress(grpc.RpcError):
        victim.node.call("KV/Txn", request, rpc_pb2.TxnResponse)
    check_revisions(victim.cluster)
