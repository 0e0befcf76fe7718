"""Find out how a destination relates to its origin: whether it is the same cluster, a copy, or unrelated.

The test for a loop runs when a move or an export starts or resumes, and again while the primary repeats values that
were just replicated.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Event

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import SourceCompacted, WrongCluster
from pyetcd.remote_cluster.leases import describe_leases, grant_leases, revoke_leases

from ..compare.clusters import pair_by_key
from ..compare.diff import format_key
from .loop_probes import PROBE_TTL, new_probe
from .origin import Origin, read_keys

ECHO_SECONDS = 1.2  # An engine that replicates in the opposite direction copies a lease within this time.
MIRROR_ECHO_SECONDS = 6.5  # A mirror copies empty leases less often.
ECHO_ROUND_TRIPS = 8
POLL_SECONDS = 0.3
Pair = tuple[bytes, kvpb.KeyValue | None, kvpb.KeyValue | None]
"""A key, with its state in the origin and in the destination."""


class ReplicationLoop(WrongCluster):
    """Writes to the destination reach the origin."""


def may_be_same_cluster(one: ClusterClient, other: ClusterClient) -> bool:
    """Return False if reads prove that the clusters differ. Unrelated clusters can have the same cluster ID."""

    def progress(cluster: ClusterClient) -> tuple[int, int]:
        header = cluster.range(rpc.RangeRequest(key=b"\0", count_only=True)).header
        return header.cluster_id, header.revision

    return progress(one) <= progress(other) <= progress(one)


def require_distinct(
    origin: ClusterClient,
    destination: ClusterClient,
    seconds: float = 0.0,
    prefix: bytes = b"",
    stopped: Event | None = None,
) -> None:
    """Raise ReplicationLoop if a write under ``prefix`` in ``destination`` appears in ``origin`` within ``seconds``."""

    def has_any(leases: list[int]) -> bool:
        origin.revision()  # The member applies all committed entries before it responds.
        return bool(describe_leases(origin, leases))

    if not origin.is_kine and returns_to_origin(destination, prefix, has_any, seconds, stopped or Event()):
        raise same_cluster_error(origin.endpoint, destination.endpoint)


def returns_to_origin(
    destination: ClusterClient, prefix: bytes, has_any: Callable[[list[int]], bool], seconds: float, stopped: Event
) -> bool:
    """Grant empty leases, which change no revision, and wait until ``has_any`` finds one in the origin."""

    def probe(wait: float) -> bool:
        leases, began = new_probe(prefix), time.monotonic()
        has_any(leases)  # Nothing is granted while the origin is down.
        destination.revision()
        deadline = wait and wait + min(ECHO_ROUND_TRIPS * (time.monotonic() - began), MIRROR_ECHO_SECONDS)
        grant_leases(destination, dict.fromkeys(leases, PROBE_TTL))
        try:
            deadline += time.monotonic()
            while not has_any(leases):
                if time.monotonic() >= deadline or stopped.wait(POLL_SECONDS):
                    return False
            return True
        finally:
            revoke_leases(destination, leases)

    # The second probe rules out that another engine has chosen the same IDs.
    return probe(seconds) and probe(MIRROR_ECHO_SECONDS)


def same_cluster_error(origin: str, destination: str) -> ReplicationLoop:
    return ReplicationLoop(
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
