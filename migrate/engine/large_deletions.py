"""Repeat a transaction in one revision even if the list of its deleted keys exceeds the request limits.

A watch reports only the deleted keys. The origin's request was a lease revocation or had range deletions, so this
module looks for such a request with the same effect.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby, islice, pairwise

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.leases import REVOKE, describe_leases

from .operations import delete, is_put, operation_key
from .origin import count_keys, read_key
from .target_writer import Guards, TargetWriter, TooLarge

MAX_RANGES = 4000


def write_in_one_revision(writer: TargetWriter, operations: list[rpc.RequestOp], guards: Guards) -> int:
    """Apply ``operations`` in one revision, and return that revision, or 0 if no request can do that."""
    with suppress(TooLarge):
        return writer.write_atomically(operations, guards)
    deleted = [operation_key(each) for each in operations if not is_put(each)]
    if not deleted:
        return 0
    if len(deleted) == len(operations) and (lease := _lease_with_exactly(writer.cluster, deleted)):
        response = writer.send(REVOKE, rpc.LeaseRevokeRequest(ID=lease), operations, rpc.LeaseRevokeResponse.FromString)
        writer.leases.clear_cache()
        return writer.record(operations, response.header.revision)
    shorter = list(islice(_with_ranges(writer.cluster, operations), MAX_RANGES))
    if len(shorter) == MAX_RANGES:
        return 0
    # A key that a client has added since the keys were counted must not be deleted with them.
    unchanged = rpc.Compare(result=rpc.Compare.LESS, target=rpc.Compare.MOD, mod_revision=writer.ownership.checked + 1)
    unchanged.key, unchanged.range_end = min(deleted), max(deleted) + b"\0"
    with suppress(TooLarge):
        return writer.write_atomically(operations, [*guards, unchanged], shorter)
    return 0


def _lease_with_exactly(cluster: ClusterClient, keys: list[bytes]) -> int:
    first = read_key(cluster.range, keys[0])
    leases = describe_leases(cluster, [first.lease], keys=True) if first is not None and first.lease else []
    return next((each.ID for each in leases if sorted(each.keys) == keys), 0)


def _with_ranges(cluster: ClusterClient, operations: list[rpc.RequestOp]) -> Iterator[rpc.RequestOp]:
    written = [operation_key(each) for each in operations if is_put(each)]

    def cover(keys: list[bytes]) -> Iterator[rpc.RequestOp]:
        start, end = keys[0], keys[-1] + b"\0"
        is_run = all(a < b for a, b in pairwise(keys)) and not any(start <= key < end for key in written)
        if len(keys) == 1 or (is_run and count_keys(cluster.range, start, end) == len(keys)):
            yield delete(start, end)
        else:
            yield from cover(keys[: len(keys) // 2])
            yield from cover(keys[len(keys) // 2 :])

    for are_puts, group in groupby(operations, is_put):
        run = list(group)
        yield from run if are_puts else cover(list(map(operation_key, run)))
