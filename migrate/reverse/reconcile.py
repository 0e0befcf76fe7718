"""Make the old cluster match this member by comparing all keys, when incremental replication cannot continue."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.pages import FIRST_PAGE_KEYS, read_pages

from ..mirror_interface import ReplicationSource
from .leases import LeaseReplicator
from .target_writer import write


def reconcile(
    cluster: ClusterClient,
    original: ReplicationSource,
    leases: LeaseReplicator,
    should_keep: Callable[[Any, bool], bool],
    key_range: tuple[bytes, bytes] = (b"\0", b"\0"),
) -> int:
    """Make the keys of ``cluster`` match the keys of ``original``, by writing only the differences.

    Args:
        cluster: The cluster to update, which is the old cluster after a cutover or the target of an export.
        original: The member or cluster that has the correct data.
        leases: The object that grants missing leases in ``cluster``.
        should_keep: A callback that can protect a key in ``cluster`` from being overwritten or deleted, by returning
            True. The callback receives the KeyValue, and a flag that is true if ``original`` does not have the key.
        key_range: The start and the end of the keys to compare. The default is all keys.

    Returns:
        The revision at which ``original`` was read.

    Raises:
        ClusterUnavailable: If a cluster does not respond.
        grpc.RpcError: If a remote cluster rejects a request, for example because the revision has been compacted.
        Compacted: If ``original`` is a local pyetcd member and compacts the revision that is being read.
    """
    revision = original.revision
    start, range_end = key_range

    def read_original(request: rpc.RangeRequest) -> rpc.RangeResponse:
        return rpc.RangeResponse.FromString(original.range(request))

    for local in read_pages(read_original, start, range_end, revision=lambda: revision):
        end, expected = local.kvs[-1].key + b"\0" if local.more else range_end, list(local.kvs)
        for remote in read_pages(cluster.range, start, end, max(len(expected), FIRST_PAGE_KEYS)):
            covered = sum(kv.key <= remote.kvs[-1].key for kv in expected) if remote.more else len(expected)
            write(cluster, _differences(remote.kvs, expected[:covered], leases, should_keep))
            del expected[:covered]
        start = end
    return revision


def _differences(
    actual_kvs: Any, expected_kvs: Any, leases: LeaseReplicator, should_keep: Callable[[Any, bool], bool]
) -> list[rpc.RequestOp]:
    """Return the puts and deletes that bring one key range of the destination cluster up to date.

    Args:
        actual_kvs: The KeyValues that the destination has in the range.
        expected_kvs: The KeyValues that the destination should have in the range.
        leases: The destination's lease manager. If an expected key uses a lease that the destination lacks, the
            function grants that lease.
        should_keep: A callback that returns True for a destination key that must stay unchanged.
    """
    wanted = {kv.key: (kv.value, kv.lease) for kv in expected_kvs}
    leases.ensure_granted({lease for _, lease in wanted.values() if lease})
    operations = []
    for kv in actual_kvs:
        expected = wanted.get(kv.key)
        if expected == (kv.value, kv.lease) or should_keep(kv, expected is None):
            wanted.pop(kv.key, None)
        elif expected is None:
            operations.append(rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=kv.key)))
    for key, (value, lease) in wanted.items():
        operations.append(rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease)))
    return operations
