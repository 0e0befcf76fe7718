"""Faults that are injected during or just after a compaction."""

from __future__ import annotations

import time

import grpc
from pyetcd.pb import rpc_pb2

from ..background_load import flood
from ..consistency import check_revisions
from ..guarantees import LINEARIZABLE, Violated
from .target_member import FaultTarget

BATCH = 1000  # the number of revisions that etcd compacts in one batch


def compact(target: FaultTarget) -> None:
    target.compact(target.workload.save_history(), physical=target.random.random() < 0.5)


def kill_in_compaction(target: FaultTarget) -> None:
    target.compact(target.workload.save_history())
    target.wait(0.0, 0.15)
    target.crash_and_restart()


def compact_at_a_delete(target: FaultTarget) -> None:
    """Compact at the revision of a delete, and start a watch at that revision."""
    with target.workload.suspended():
        target.workload.leases.revoke_all(target.node)
        if delete_revision := _put_and_delete(target):
            target.compact(delete_revision, physical=True)
            _watch_from(target, delete_revision)


def kill_behind_a_compacted_delete(target: FaultTarget) -> None:
    """Delete a key, compact at the deletion's revision, and crash the target member before the compaction finishes.

    After restarting the member, the function starts a watch at the deletion's revision. The events that this watch
    receives are checked at the end of the test round.
    """
    with target.workload.suspended():
        target.workload.leases.revoke_all(target.node)
        _fill_batch(target, reserve=2)
        if delete_revision := _put_and_delete(target):
            target.compact(delete_revision)
            target.wait(0.0, 0.05)
            target.crash_and_restart()
            time.sleep(0.3)  # an unfinished compaction resumes
            _watch_from(target, delete_revision)


def _fill_batch(target: FaultTarget, reserve: int) -> None:
    """Write filler keys, so that etcd's next compaction ends with a full batch and then sleeps.

    etcd compacts revisions in batches of a fixed size, and sleeps after each full batch. The sleep gives the caller
    time to kill the member before the compaction finishes.

    If the caller will write N more revisions before it compacts, it must pass ``reserve=N`` to leave room for them.
    """
    compacted = target.compact(target.workload.save_history(), physical=True)
    request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", count_only=True, revision=compacted)
    kept = target.node.call("KV/Range", request, rpc_pb2.RangeResponse)
    stored = kept.count + kept.header.revision - compacted
    flood(target.node.channel, range(-(stored + reserve) % BATCH))


def _put_and_delete(target: FaultTarget) -> int:
    """Put and delete a key, and save the store's history up to the deletion for the later checks.

    Return the revision of the deletion, or 0 if a request failed.
    """
    client, key = target.workload.fault_client, target.workload.load.prefix + b"0"
    answered = all(client.call(kind, key) for kind in ("get", "cas", "delete"))
    deleted = (
        answered
        and client.history[-1].kind == "delete"
        and client.history[-1].result == (client.latest_revision_seen, 1)
    )
    return target.workload.save_history_to(client.latest_revision_seen) if deleted else 0


def _watch_from(target: FaultTarget, delete_revision: int) -> None:
    target.workload.watch(f"from the compacted revision {delete_revision}", target.node, delete_revision)
    time.sleep(0.3)  # lets the watch be served before the next compaction


def compacted_read_in_transaction(target: FaultTarget) -> None:
    """Test that no member applies any part of a transaction that fails.

    The function sends a transaction to the target member. The transaction contains a read at a compacted revision,
    which must fail, followed by a put.
    """
    check_revisions(target.cluster)
    compacted_revision = target.compact(target.workload.save_history(), physical=True) - 1
    read = rpc_pb2.RequestOp(request_range={"key": b"x", "revision": compacted_revision})
    request = rpc_pb2.TxnRequest(success=[read, rpc_pb2.RequestOp(request_put={"key": b"forbidden"})])
    is_rejected = False
    try:
        target.node.call("KV/Txn", request, rpc_pb2.TxnResponse)
    except grpc.RpcError as error:
        is_rejected = error.code() is grpc.StatusCode.OUT_OF_RANGE
    check_revisions(target.cluster)
    if is_rejected and any(pair.mod_revision > compacted_revision for pair in target.node.get(b"forbidden").kvs):
        raise Violated(LINEARIZABLE, "a transaction failed with OutOfRange, but its put was applied")
