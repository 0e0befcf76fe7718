"""Checks the invariants of an index against its backend, for property tests and offline checks."""

from __future__ import annotations

import itertools

from pyetcd.state.mvcc.backend import Bucket, scan_columns
from pyetcd.state.mvcc.compaction import SCHEDULED, read_meta
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_value_codec import encode_tombstone, frame, key_of, mod_of, to_reference
from pyetcd.state.mvcc.revision import MAIN_SHIFT, TOMBSTONE, from_key


def check(index: Index) -> None:
    """Assert that the MVCC index satisfies all of its invariants."""
    index.live.check()
    index.history.deleted_keys.check()
    assert index.revision >= 1 and index.compact_revision <= index.revision
    assert max(read_meta(index, SCHEDULED) or 0, -1) == max(index.compact_revision, 0)
    _check_live(index)
    _check_history(index)
    _check_changes(index)
    _check_backend(index)


def _check_live(index: Index) -> None:
    values = index.values
    assert values.size <= values.limit
    assert index.has_draft or values.tree_bytes == sum(values.counted_bytes(leaf.framed) for leaf in index.live.leaves)
    for key, framed, rev in index.live.items():
        assert key_of(framed) == key and mod_of(framed) == rev >> MAIN_SHIFT and not rev & TOMBSTONE
        assert rev >> MAIN_SHIFT <= index.revision


def _check_history(index: Index) -> None:
    history = index.history
    for key, revs in history.revs.items():
        assert revs and all(a < b for a, b in itertools.pairwise(revs))
        live = index.live.revision_of(key)
        assert (live > revs[-1]) if live else (revs[-1] & TOMBSTONE and key in history.deleted_keys)
        assert not live or key not in history.deleted_keys
        for a, b in itertools.pairwise(revs):
            assert not (a & b & TOMBSTONE), "two tombstones without a put between them"
    assert all(key in history.revs for key in history.deleted_keys)


def _check_changes(index: Index) -> None:
    """Assert that the lists ``changed_revs`` and ``changed_keys`` in ``index.history`` are valid.

    The lists must be in revision order, and must contain every change at or after the compact revision.
    """
    history = index.history
    assert len(history.changed_keys) == len(history.changed_revs)
    assert all(a < b for a, b in zip(history.changed_revs, history.changed_revs[1:], strict=False))
    logged = dict(zip(history.changed_revs, history.changed_keys, strict=True))
    lowest = index.compact_revision << MAIN_SHIFT
    assert all(logged.get(rev) == key for key, revs in history.revs.items() for rev in revs if rev >= lowest)
    assert all(logged.get(rev) == key for key, _, rev in index.live.items() if rev >= lowest)


def _check_backend(index: Index) -> None:
    """Assert that the index and the backend have the same revisions.

    While a compaction is running, this holds only for the current values.
    """
    current = {rev: framed for _, framed, rev in index.live.items()}
    others = {rev: key for key, revs in index.history.revs.items() for rev in revs}
    others |= dict.fromkeys(index.bump_rows.revs, b"")
    is_exact = not index.pending_removals
    for raw_keys, bodies in scan_columns(index.backend, Bucket.KEY, 1000):
        for raw, body in zip(raw_keys, bodies, strict=True):
            rev = from_key(raw)
            if rev in current:
                framed = frame(body)
                assert current.pop(rev) in (framed, to_reference(framed, rev))
            elif is_exact:
                assert rev in others
                key = others.pop(rev)
                assert not rev & TOMBSTONE or body == encode_tombstone(key)
    assert not current and not (is_exact and others)
