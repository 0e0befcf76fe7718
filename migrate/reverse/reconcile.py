"""Make the old cluster match this member by comparing all keys, when incremental replication cannot continue."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient

from ..compare.diff import PAGE
from ..mirror_interface import ReplicationSource
from .leases import ReverseLeases
from .target_writer import write


def reconcile(
    cluster: ClusterClient,
    original: ReplicationSource,
    leases: ReverseLeases,
    spared: Callable[[Any, bool], bool],
    key_range: tuple[bytes, bytes] = (b"\0", b"\0"),
) -> int:
    """Compare the keys of ``cluster`` with the keys of ``original``, and write the differences to ``cluster``.

    Args:
        cluster: The cluster to update, which is the old cluster after a cutover or the target of an export.
        original: The member or cluster that has the correct data.
        leases: Grants a lease in ``cluster`` before a key that needs the lease is written.
        spared: Called as ``spared(kv, only_in_cluster)`` before a key in ``cluster`` is overwritten or deleted. If the
            callback returns true, the key is left unchanged.
        key_range: The start and the end of the keys to compare. The default is all keys.

    Returns:
        The revision at which ``original`` was read.

    Raises:
        SourceLost: If a cluster does not respond.
        grpc.RpcError: If a cluster rejects a request. The source of an export does so if it compacts the revision that
            is being read.
        Compacted: If ``original`` is a pyetcd member and compacts the revision that is being read.
    """
    revision = original.revision
    start: bytes | None = key_range[0]
    while start is not None:
        local = rpc.RangeResponse.FromString(
            original.range(rpc.RangeRequest(key=start, range_end=key_range[1], limit=PAGE, revision=revision))
        )
        end = local.kvs[-1].key + b"\0" if local.more else None
        remote = cluster.range(rpc.RangeRequest(key=start, range_end=end or key_range[1])).kvs
        write(cluster, _differences(remote, local.kvs, leases, spared))
        start = end
    return revision


def _differences(
    there: Any, here: Any, leases: ReverseLeases, spared: Callable[[Any, bool], bool]
) -> list[rpc.RequestOp]:
    """Compare one range of keys, and return the puts and deletes that bring the old cluster up to date.

    The arguments ``there`` and ``here`` are the KeyValues of that range in the old cluster and on this member.
    """
    wanted = {kv.key: (kv.value, kv.lease) for kv in here}
    leases.ensure_granted({lease for _, lease in wanted.values() if lease})
    operations = []
    for kv in there:
        expected = wanted.get(kv.key)
        if expected == (kv.value, kv.lease) or spared(kv, expected is None):
            wanted.pop(kv.key, None)
        elif expected is None:
            operations.append(rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=kv.key)))
    for key, (value, lease) in wanted.items():
        operations.append(rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease)))
    return operations
