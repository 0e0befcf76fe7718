"""Reads past changes from the backend for watchers that are catching up (docs/protocol/watch.md#start-revision)."""

from __future__ import annotations

from typing import Final

from pyetcd.errors import Compacted
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_value_codec import create_of, encode_deleted, frame, key_of_body
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.revision import (
    MAIN_SHIFT,
    TOMBSTONE,
    from_key,
    main_key,
    pack,
    packed_after,
    sub_revision,
    to_key,
)

BATCH: Final = 1000
PART_BYTES: Final = 8 << 20
"""The total size of changes in bytes after which Store.changes_in_parts stops reading."""


def changes(
    index: Index, start: int, end: int, limit: int, with_prev: bool, sub: int = 0, max_changes: int = 0
) -> tuple[list[tuple[int, list[Change]]], int]:
    """Read the changes in the revision range [start, end) from the backend.

    Args:
        limit: The maximum number of revisions to return.
        with_prev: Whether to read each key's previous value into ``Change.prev``.
        sub: The sub-revision at which to begin within the first revision.
        max_changes: The maximum number of changes to return. If it is 0, the read never stops inside a revision.

    Returns:
        ``(revisions, next_sub)``. ``revisions`` is a list of ``(revision, changes)`` pairs. If the last revision in the
            list may be incomplete, ``next_sub`` is the sub-revision at which to continue. Otherwise, it is 0.
    """
    if start < index.compact_revision:
        raise Compacted
    found: list[tuple[int, list[Change]]] = []
    at, stop = to_key(pack(max(start, 0), sub)), main_key(max(end, 0))
    size = min(BATCH, limit + 1)  # read no more than requested, because values may be large
    is_partial, room = max_changes > 0, PART_BYTES
    while True:
        batch, following = index.backend.batch(Bucket.KEY, at, stop, size)
        for raw, body in batch:
            if not body:  # a restore to a higher revision leaves such a record
                continue
            rev = from_key(raw)
            main = rev >> MAIN_SHIFT
            if not found or found[-1][0] != main:
                if len(found) == limit:
                    return found, 0
                found.append((main, []))
            change = _change(index, rev, body, with_prev)
            found[-1][1].append(change)
            max_changes -= 1
            room -= len(body) + len(change.prev or b"")
            if is_partial and (not max_changes or room <= 0):
                return found, sub_revision(rev) + 1
        if following is None:
            return found, 0
        at = following


def _change(index: Index, rev: int, body: bytes, with_prev: bool) -> Change:
    key, main = key_of_body(body), rev >> MAIN_SHIFT
    prev = previous_kv(index, key, main) if with_prev else None
    if rev & TOMBSTONE:
        return Change(True, key, frame(encode_deleted(key, main)), prev, False)
    framed = frame(body)
    return Change(False, key, framed, prev, create_of(framed) == main)


def previous_kv(index: Index, key: bytes, main: int) -> bytes | None:
    """Return the encoded KeyValue that ``key`` had just before revision ``main``.

    The result is a length-delimited protobuf field (key_value_codec.py). Return None if the key did not exist at
    revision ``main - 1``, or if that revision is compacted.
    """
    if main - 1 < index.compact_revision:
        return None
    rev = index.live.revision_of(key)
    if 0 < rev < packed_after(main - 1):
        return index.live.get(key)
    rev = index.history.revision_at(key, main - 1)
    return index.fetch(rev) if rev else None
