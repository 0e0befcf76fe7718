"""Compares the HashKV results of the source cluster and its pyetcd replica at the same revision.

Equal hashes indicate identical histories.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from pyetcd.errors import Compacted
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, error_message, is_compacted, is_unimplemented
from pyetcd.remote_cluster.pages import read_pages

from ..mirror_interface import MirrorMember, Replica
from ..source.compaction_sync import sync_compaction
from .diff import Diff, compare_next_page

HASH_KV = "/etcdserverpb.Maintenance/HashKV"
MAX_ATTEMPTS = 8
SAMPLE_KEYS = 100  # number of keys that are compared individually


def same_history(cluster: ClusterClient, member: MirrorMember, revision: int, *, compact: bool) -> bool | None:
    """Return whether a remote cluster and the local pyetcd member have the same history at ``revision``.

    Return None if that cannot be determined. The function compares a sample of keys, and then the hashes.

    Hashes are comparable only if both sides have the same compact revision. If ``compact`` is true and the sample
    matches, the function may compact the local member to the cluster's compact revision.
    """
    if revision <= 1:  # all clusters are identical at revision 1
        return None
    first = _same_page(cluster, member, revision)
    if first is None:
        first = _same_unmodified_keys(cluster, member, revision)
    if first is False:
        return False
    equal: bool | None = compare_hashes(cluster, member, revision, compact=compact and first is True)["equal"]
    return first if equal is None else equal


def _same_page(cluster: ClusterClient, member: MirrorMember, revision: int) -> bool | None:
    """Return whether a sample of keys is the same in a remote cluster and on the local member.

    The sample consists of up to SAMPLE_KEYS keys at ``revision``. Return None if either side has compacted
    ``revision``, or if there are no keys.
    """
    diff = Diff()
    try:
        compare_next_page(diff, cluster, member, revision, SAMPLE_KEYS)
    except Compacted:
        return None
    except grpc.RpcError as error:
        if is_compacted(error):
            return None
        if "future revision" in error_message(error):
            return False
        raise
    return not (diff.missing or diff.extra or diff.different) if diff.compared else None


def _same_unmodified_keys(cluster: ClusterClient, member: MirrorMember, revision: int) -> bool | None:
    """Return whether a remote cluster and the local member agree on a sample of keys.

    The function compares values and mod revisions. It samples only keys that have not changed in the cluster since
    ``revision``. Return None if there are no such keys, or if the local member has compacted ``revision``.
    """
    # Read the current keys, because the cluster may have compacted ``revision``.
    for page in read_pages(cluster.range):
        old = [kv for kv in page.kvs if kv.mod_revision <= revision]
        if old:
            return _member_has_keys(member, old[:SAMPLE_KEYS], revision)
    return None


def _member_has_keys(member: MirrorMember, kvs: Iterable[Any], revision: int) -> bool | None:
    for kv in kvs:
        try:
            body = member.range(rpc.RangeRequest(key=kv.key, revision=revision))
        except Compacted:
            return None
        local = rpc.RangeResponse.FromString(body).kvs
        if not local or (local[0].mod_revision, local[0].value) != (kv.mod_revision, kv.value):
            return False
    return True


def equal_hashes(one: ClusterClient, other: ClusterClient, revision: int) -> bool | None:
    """Return whether two remote clusters have the same hash at ``revision``.

    Return None if the hashes are not comparable.
    """
    equal: bool | None = compare_remote_hashes(one, other, revision)["equal"]
    return equal


def compare_remote_hashes(one: ClusterClient, other: ClusterClient, revision: int) -> dict[str, Any]:
    """Compare two remote clusters once. The result has the same fields as that of ``compare_hashes``."""
    request = rpc.HashKVRequest(revision=revision)
    try:
        found = [each.call(HASH_KV, request, rpc.HashKVResponse.FromString, timeout=60.0) for each in (one, other)]
    except grpc.RpcError as error:
        if is_unimplemented(error) or is_compacted(error) or "future revision" in error_message(error):
            return {"equal": None, "revision": revision, "reason": error_message(error)}
        raise
    result = {"revision": revision, "source": found[0].hash, "mirror": found[1].hash}
    if found[0].compact_revision != found[1].compact_revision:
        return {**result, "equal": None, "reason": "the compact revisions differ"}
    return {**result, "equal": found[0].hash == found[1].hash, "compact_revision": found[0].compact_revision}


def compare_hashes(source: ClusterClient, replica: Replica, revision: int, *, compact: bool = True) -> dict[str, Any]:
    """Compare the data hashes of the source cluster and the pyetcd member ``replica`` at ``revision``.

    Return a dictionary whose ``equal`` field is True, False or None. None means that the hashes cannot be compared, and
    the ``reason`` field then says why.

    Hashes are comparable only if both sides have the same compact revision, so the function retries while the compact
    revisions differ. If ``compact`` is true, each retry first compacts ``replica`` to match the source cluster.
    """
    if not source.has_comparable_history:
        return {
            "equal": None,
            "revision": revision,
            "reason": "the source was copied with range requests, so the revision histories differ",
        }
    result: dict[str, Any] = {"equal": None, "revision": revision}
    for _ in range(MAX_ATTEMPTS):
        try:
            result = _compare_once(source, replica, revision)
        except Compacted:
            return {"equal": None, "revision": revision, "reason": "the mirror has compacted this revision"}
        except grpc.RpcError as error:
            if is_unimplemented(error) or is_compacted(error):
                return {"equal": None, "revision": revision, "reason": error_message(error)}
            if "future revision" not in error_message(error):
                raise
            result["reason"] = f"the source member has not reached revision {revision} yet"
        if result["equal"] is not None:
            return result
        time.sleep(0.05)
        if compact:
            sync_compaction(source, replica)
    return result


def _compare_once(source: ClusterClient, replica: Replica, revision: int) -> dict[str, Any]:
    """Compare the HashKV checksums of the source cluster and ``replica`` at ``revision``.

    The result contains both checksums, and its ``equal`` field says whether they match. That field is None if the two
    sides have different compact revisions.
    """
    # Hashing a large history is slow, so both sides hash at the same time.
    request = rpc.HashKVRequest(revision=revision)
    with ThreadPoolExecutor(1) as pool:
        mirror_hash = pool.submit(replica.hash_kv, revision)
        source_hash = source.call(HASH_KV, request, rpc.HashKVResponse.FromString, timeout=60.0)
        value, compact_revision = mirror_hash.result()
    result: dict[str, Any] = {"revision": revision, "source": source_hash.hash, "mirror": value}
    if source_hash.compact_revision != compact_revision:
        reason = (
            f"the compact revisions differ: {source_hash.compact_revision} on the source, {compact_revision} on the "
            "mirror"
        )
        return {**result, "equal": None, "reason": reason}
    return {**result, "equal": source_hash.hash == value, "compact_revision": compact_revision}
