"""Detect that a cluster was restored from a backup while a watch was disconnected."""

from __future__ import annotations

from collections.abc import Collection
from itertools import accumulate
from typing import NamedTuple

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .key_codec import Range, to_bytes
from .key_value_types import Item, to_item
from .rpc_methods import RANGE
from .session import Namespace

MAX_SCAN_BYTES = 32 << 10  # the largest range that the server may sort, for which it loads every value
BYTES_PER_KEY = 64  # the approximate size of a key's metadata


class Fingerprint(NamedTuple):
    """Identifies a write. Its revision is not enough, because a restored cluster reuses revisions."""

    revision: int
    key: str
    value_hash: int
    size: int


def fingerprint(item: Item) -> Fingerprint:
    return Fingerprint(item.mod_revision, item.key, hash(item.value), BYTES_PER_KEY + len(item.key) + len(item.value))


async def history_differs(space: Namespace, keys: Range, revision: int, known: Collection[Fingerprint]) -> bool:
    """Return whether the cluster's keys at ``revision`` differ from the ``known`` keys.

    Only the number of keys and the newest write are compared. In a large range, only the newest known key is read, so
    a newer write to another key goes unnoticed. The reads are linearizable, so a lagging member is not mistaken for a
    restored one. Raises EtcdError if a read fails.
    """
    request = rpc.RangeRequest(key=keys.key, range_end=keys.end, revision=revision, count_only=True)
    try:
        count = (await space.session.call(RANGE, request, background=True)).count
    except errors.FutureRevision:
        return True
    if count != len(known) or not known:
        return count != len(known)
    newest = max(known)
    if any(size > MAX_SCAN_BYTES for size in accumulate(each.size for each in known)):
        keys = Range(space.names.prefix + to_bytes(newest.key))
    request = rpc.RangeRequest(
        key=keys.key, range_end=keys.end, revision=revision, limit=1,
        sort_order=rpc.RangeRequest.DESCEND, sort_target=rpc.RangeRequest.MOD,
    )  # fmt: skip
    found = (await space.session.call(RANGE, request, background=True)).kvs
    return not any(
        pair.mod_revision == newest.revision and fingerprint(to_item(pair, space.names)) in known for pair in found
    )
