"""Compare the keys, leases, users and roles of two remote clusters without changing either cluster.

The results have the fields of ``pyetcd migrate verify``, in which the target is called ``mirror``. Each function raises
ClusterError or grpc.RpcError if a cluster cannot be read.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Any

from pyetcd.grpc_client.key_ranges import prefix_range
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import NO_USERS, AuthStatus, is_auth_enabled, read_auth_status
from pyetcd.remote_cluster.client import RANGE, ClusterClient
from pyetcd.remote_cluster.leases import describe_leases, lease_ids
from pyetcd.remote_cluster.pages import read_pages

from .diff import MAX_SAMPLES, Diff
from .named_items import find_differences, lasting_differences
from .users import users_and_roles

PROGRESS_KEYS = 500
LEASE_BATCH = 1000
AuthState = tuple[AuthStatus, dict[str, Any]]
"""The authentication status of a cluster, and the result of ``users_and_roles``."""


def compare_keys(
    source: ClusterClient,
    target: ClusterClient,
    source_revision: int,
    target_revision: int,
    *,
    prefixes: Sequence[bytes] = (),
    with_revisions: bool = False,
    diff: Diff | None = None,
    on_page: Callable[[Diff], object] = lambda _: None,
    seen_leases: set[int] | None = None,
    max_samples: int = MAX_SAMPLES,
) -> Diff:
    """Compare the keys of two clusters, each at its own revision. One page of each cluster is in memory at a time.

    Args:
        source: The first cluster.
        target: The second cluster.
        source_revision: The revision at which the source is read.
        target_revision: The revision at which the target is read.
        prefixes: The prefixes of the keys to compare. By default, all keys are compared.
        with_revisions: Whether create revisions, mod revisions and versions must match too.
        diff: The result to fill in. After an error, such as a compaction, pass the same object to resume.
        on_page: A function that receives the progress regularly. It can raise an exception to stop the comparison.
        seen_leases: A set to which the leases of the compared keys are added.
        max_samples: How many keys to name for each kind of difference.
    """
    diff = diff or Diff()
    diff.revisions.append(source_revision)
    has_lease_ids = not (source.is_kine or target.is_kine)

    def set_total(remaining: int) -> None:
        diff.total = diff.compared + remaining

    for prefix in sorted(prefixes) or [b""]:
        start, end = prefix_range(prefix)
        start = max(start, bytes.fromhex(diff.next_key))  # This also skips a prefix that an earlier prefix contains.
        if end != b"\0" and start >= end:
            continue
        sides = _read(source, start, end, source_revision, set_total), _read(target, start, end, target_revision)
        for key, left, right in pair_by_key(*sides):
            if left is None or right is None or not _is_same(left, right, with_revisions, has_lease_ids):
                diff.add_difference(key, left, right, max_samples)
            if seen_leases is not None:
                seen_leases.update(each.lease for each in (left, right) if each is not None and each.lease)
            diff.compared += 1
            diff.next_key = (key + b"\0").hex()
            if diff.compared % PROGRESS_KEYS == 0:
                on_page(diff)
    diff.done, diff.total = True, diff.compared
    on_page(diff)
    return diff


def _read(
    cluster: ClusterClient, start: bytes, end: bytes, revision: int, on_count: Callable[[int], None] = lambda _: None
) -> Iterator[kv.KeyValue]:
    read = partial(cluster.call, RANGE, decode=rpc.RangeResponse.FromString, timeout=30.0)
    for page in read_pages(read, start, end, revision=lambda: revision):
        on_count(page.count)
        yield from page.kvs


def pair_by_key(
    lefts: Iterator[kv.KeyValue], rights: Iterator[kv.KeyValue]
) -> Iterator[tuple[bytes, kv.KeyValue | None, kv.KeyValue | None]]:
    """Join two sorted sequences. A side that lacks a key contributes None."""
    right = next(rights, None)
    for left in lefts:
        while right is not None and right.key < left.key:
            yield right.key, None, right
            right = next(rights, None)
        if right is not None and right.key == left.key:
            yield left.key, left, right
            right = next(rights, None)
        else:
            yield left.key, left, None
    while right is not None:
        yield right.key, None, right
        right = next(rights, None)


def _is_same(left: kv.KeyValue, right: kv.KeyValue, with_revisions: bool, has_lease_ids: bool) -> bool:
    if left.value != right.value or bool(left.lease) != bool(right.lease):
        return False
    if has_lease_ids and left.lease != right.lease:
        return False
    if not with_revisions:
        return True
    # kine reports 0 for the numbers that it does not store.
    numbers = (left.create_revision, right.create_revision), (left.version, right.version)
    return left.mod_revision == right.mod_revision and all(one == other for one, other in numbers if one and other)


def compare_leases(
    source: ClusterClient,
    target: ClusterClient,
    *,
    only: Collection[int] | None = None,
    ignored: Collection[int] = (),
    with_ttls: bool = True,
    max_samples: int = MAX_SAMPLES,
) -> dict[str, Any]:
    """Compare the IDs and the granted TTLs of all current leases, or of the leases in ``only``."""
    if source.is_kine or target.is_kine:
        return {
            "equal": True,
            "compared": 0,
            "missing": [],
            "extra": [],
            "different": [],
            "reason": "kine has no leases",
        }

    def read(cluster: ClusterClient) -> dict[int, int]:
        cluster.revision()  # A member lists its leases without waiting for the committed entries.
        ids = [each for each in lease_ids(cluster) if each not in ignored and (only is None or each in only)]
        if not with_ttls:
            return dict.fromkeys(ids, 0)
        batches = (ids[start : start + LEASE_BATCH] for start in range(0, len(ids), LEASE_BATCH))
        return {each.ID: each.grantedTTL for batch in batches for each in describe_leases(cluster, batch)}

    return lasting_differences(lambda: (read(source), read(target)), max_samples)


def compare_auth(source: ClusterClient, target: ClusterClient) -> dict[str, Any]:
    """Compare whether authentication is enabled, the roles of each user, and the permissions of each role.

    ``differences`` has a sentence for each difference. Passwords are not compared, because the API does not return
    their hashes, and equal passwords have different hashes.
    """
    return compare_auth_states(read_auth(source), read_auth(target))


def compare_auth_states(source: AuthState, target: AuthState) -> dict[str, Any]:
    (source_status, ours), (target_status, theirs) = source, target
    differences = []
    if source_status[0] != target_status[0]:
        differences.append(f"authentication is enabled only in the {'source' if source_status[0] else 'target'}")
    for noun, contents in (("user", "roles"), ("role", "permissions")):
        texts = {
            "missing": "is missing from the target",
            "extra": "is only in the target",
            "different": f"has different {contents}",
        }
        for kind, names in find_differences(ours[f"{noun}s"], theirs[f"{noun}s"]).items():
            differences += [f"the {noun} {name!r} {texts[kind]}" for name in sorted(names)]
    return {
        "equal": not differences,
        "source": list(source_status),
        "mirror": list(target_status),
        "users": len(theirs["users"]),
        "differences": differences,
    }


def read_auth(cluster: ClusterClient) -> AuthState:
    status = read_auth_status(cluster)
    if status is None:
        enabled = None if cluster.is_kine else is_auth_enabled(cluster)
        status = NO_USERS if enabled is None else (enabled, 0)
    # Each request to the Auth API adds an entry to the Raft log.
    return status, {"users": {}, "roles": {}} if status == NO_USERS else users_and_roles(cluster)
