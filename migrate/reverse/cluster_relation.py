"""Find out how a destination relates to its origin: whether it is the same cluster, a copy, or unrelated."""

from __future__ import annotations

import secrets
import time

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import SourceCompacted, WrongCluster
from pyetcd.remote_cluster.leases import GRANT, REVOKE, describe_leases

from ..compare.clusters import pair_by_key
from ..compare.diff import format_key
from .origin import Origin, read_keys

PROBE_TTL = 60
ECHO_SECONDS = 1.2  # An engine that replicates in the opposite direction copies a lease within this time.
Pair = tuple[bytes, kvpb.KeyValue | None, kvpb.KeyValue | None]
"""A key, with its state in the origin and in the destination."""


def may_be_same_cluster(one: ClusterClient, other: ClusterClient) -> bool:
    """Return False if reads prove that the clusters differ. Unrelated clusters can have the same cluster ID."""

    def progress(cluster: ClusterClient) -> tuple[int, int]:
        header = cluster.range(rpc.RangeRequest(key=b"\0", count_only=True)).header
        return header.cluster_id, header.revision

    return progress(one) <= progress(other) <= progress(one)


def require_distinct(origin: ClusterClient, destination: ClusterClient, seconds: float = 0.0) -> None:
    """Raise WrongCluster if a write to ``destination`` appears in ``origin`` within ``seconds``.

    The write is an empty lease, which changes no revision. This test also sees through proxies and mirrors.
    """
    if origin.is_kine:
        return
    lease = secrets.randbits(62) + 1
    destination.call(GRANT, rpc.LeaseGrantRequest(ID=lease, TTL=PROBE_TTL), bytes)
    try:
        time.sleep(seconds)
        origin.revision()  # The member applies all committed entries before it responds.
        if describe_leases(origin, [lease]):
            raise same_cluster_error(origin.endpoint, destination.endpoint)
    finally:
        destination.call(REVOKE, rpc.LeaseRevokeRequest(ID=lease), bytes)


def same_cluster_error(origin: str, destination: str) -> WrongCluster:
    return WrongCluster(
        f"cannot replicate from {origin} to {destination}, because both belong to the same cluster, or the second is "
        "already replicated to the first. Check the URLs, and stop any export in the opposite direction"
    )


def is_exact_copy(origin: Origin, destination: ClusterClient, revision: int) -> bool:
    """Return whether both sides provably have the same keys at ``revision``, with the same revisions and versions."""
    pairs = pair_by_key(read_keys(origin.range, b"", revision), read_keys(destination.range, b"", revision))
    try:
        return revision <= origin.revision() and all(wanted == actual for _, wanted, actual in pairs)
    except SourceCompacted:
        return False


def find_own_data(origin: Origin, destination: ClusterClient) -> str:
    """Return why the destination may have data of its own, or "" if each of its keys is a copy of an origin's key.

    A cluster that was restored from a snapshot of the origin passes this test even after its leases have expired.
    """
    newest = max((kv.mod_revision for kv in read_keys(destination.range, b"")), default=0)
    is_compacted = newest < origin.compact_revision()
    revision = 0 if is_compacted or newest > origin.revision() else newest
    for key, wanted, actual in pair_by_key(read_keys(origin.range, b"", revision), read_keys(destination.range, b"")):
        if actual is not None and actual != wanted:
            if is_compacted:
                return (
                    f"cannot be recognized as a copy of the source, because the key {format_key(key)} differs and "
                    f"the source has compacted revision {newest}"
                )
            return f"is not a copy of the source (the key {format_key(key)} differs)"
    return ""
