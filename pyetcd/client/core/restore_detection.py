"""Detect that a cluster was restored from a backup while a watch was disconnected."""

from __future__ import annotations

from collections.abc import Collection

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .key_codec import Range
from .key_value_types import Item, to_item
from .rpc_methods import RANGE
from .session import Namespace

Fingerprint = tuple[int, int]


def fingerprint(item: Item) -> Fingerprint:
    """Identify a write. Its revision is not enough, because a restored cluster reuses revisions."""
    return item.mod_revision, hash((item.key, item.value))


async def history_differs(space: Namespace, keys: Range, revision: int, known: Collection[Fingerprint]) -> bool:
    """Return whether the cluster's keys at ``revision`` differ from the ``known`` keys.

    Only the number of keys and the newest write are compared, so that a reconnection does not transfer every key. The
    read is linearizable, so a lagging member is not mistaken for a restored one. Raises EtcdError if the read fails.
    """
    first, end = keys
    request = rpc.RangeRequest(
        key=first, range_end=end, revision=revision, limit=1,
        sort_order=rpc.RangeRequest.DESCEND, sort_target=rpc.RangeRequest.MOD,
    )  # fmt: skip
    try:
        response = await space.session.call(RANGE, request)
    except errors.FutureRevision:
        return True
    return response.count != len(known) or any(
        newest.mod_revision != max(known)[0] or fingerprint(to_item(newest, space.names)) not in known
        for newest in response.kvs
    )
