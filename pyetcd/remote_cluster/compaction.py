"""Compact a cluster, and check whether a revision is compacted."""

from __future__ import annotations

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import ClusterClient, is_compacted

COMPACT = "/etcdserverpb.KV/Compact"


def compact(cluster: ClusterClient, revision: int) -> None:
    """Compact a cluster at ``revision``, unless it is already compacted that far."""
    try:
        cluster.call(COMPACT, rpc.CompactionRequest(revision=revision), rpc.CompactionResponse.FromString)
    except grpc.RpcError as error:
        if not is_compacted(error):
            raise


def is_revision_compacted(source: ClusterClient, revision: int) -> bool:
    """Return whether ``revision`` has been compacted. The result is False for a future revision.

    The read is linearizable, because etcd's gRPC proxy answers serializable reads from its cache.
    """
    try:
        source.range(rpc.RangeRequest(key=b"\0", revision=revision, count_only=True))
    except grpc.RpcError as error:
        if is_compacted(error):
            return True
        if "future revision" in (error.details() or ""):
            return False
        raise
    return False
