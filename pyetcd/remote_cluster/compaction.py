"""Compact a cluster, and check whether a revision is compacted."""

from __future__ import annotations

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import WATCH, ClusterClient, is_compacted

COMPACT = "/etcdserverpb.KV/Compact"
WATCH_SECONDS = 5.0


def compact(cluster: ClusterClient, revision: int) -> None:
    """Compact a cluster at ``revision``, unless it is already compacted that far."""
    try:
        cluster.call(COMPACT, rpc.CompactionRequest(revision=revision), rpc.CompactionResponse.FromString)
    except grpc.RpcError as error:
        if not is_compacted(error):
            raise


def compact_revision(source: ClusterClient, compacted: int) -> int:
    """Return the cluster's compact revision, which is the oldest revision that can still be read.

    ``compacted`` must be a revision that can no longer be read. The function tries to watch from that revision, and
    takes the result from the cluster's rejection.
    """
    # The cluster cancels a watch that starts at a compacted revision, and the cancellation has the compact revision.
    create = rpc.WatchCreateRequest(key=b"\0", start_revision=max(compacted, 1))
    request = rpc.WatchRequest(create_request=create).SerializeToString()
    call = source.stream(WATCH, iter([request]), timeout=WATCH_SECONDS)
    try:
        responses = map(rpc.WatchResponse.FromString, call)
        return next((each.compact_revision for each in responses if each.compact_revision), compacted)
    finally:
        call.cancel()


def is_revision_compacted(source: ClusterClient, revision: int) -> bool:
    """Return whether ``revision`` has been compacted. The result is False for a future revision.

    The function tries a linearizable read at ``revision``. A serializable read could miss the compaction, because
    etcd's gRPC proxy answers serializable reads from its cache.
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
