"""A fast path that inserts many new keys in one step.

The new keys must be sorted, and no existing key may lie between them. These conditions typically hold when a client
loads a lot of data, and when a lagging member replays those writes from the Raft log.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import lt
from typing import Final

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.history import MASK
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_value_codec import encode_first_version, frame
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.revision import MAIN_SHIFT, put_keys

MAX_KEYS: Final = 200
"""The maximum number of keys in one insertion, chosen so that the tree leaf is split at most once."""

PutRow = tuple[bytes, bytes, int]
"""A key, its value and its lease."""


def put_new(index: Index, rows: Sequence[PutRow], main: int, sub: int) -> list[Change] | None:
    """Insert several new keys with a single tree operation, and return their changes.

    Each item of ``rows`` is ``(key, value, lease)``. The keys become part of revision ``main``, with sub-revisions that
    start at ``sub``.

    Return None and change nothing unless all of these conditions hold:

    - The keys are in ascending order.
    - No key exists already or has earlier revisions.
    - The keys belong in the same tree leaf, and no existing key lies between them.
    """
    keys = [row[0] for row in rows]
    position = index.live.insertion_point(keys[0], keys[-1]) if all(map(lt, keys, keys[1:])) else None
    if position is None:
        return None
    history = index.history
    parts = history.revs.parts
    if any([key in parts[hash(key) & MASK] for key in keys]):
        return None
    bodies = [encode_first_version(key, main, value, lease) for key, value, lease in rows]
    framed = list(map(frame, bodies))
    first = main << MAIN_SHIFT | sub << 1
    revs = list(range(first, first + 2 * len(rows), 2))
    index.live.insert_all(position, keys, index.values.add_all(framed, revs), revs)
    history.changed_revs += revs
    history.changed_keys += keys
    index.backend.put_all(Bucket.KEY, put_keys(main, sub, len(rows)), bodies)
    return [Change(False, key, kv, None, True) for key, kv in zip(keys, framed, strict=True)]
