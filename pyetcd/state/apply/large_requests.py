"""Applies a request in short steps if the request affects very many keys.

Each step, or time slice, takes a few milliseconds, so other work can run between the steps (SlicedWork in result.py).

The functions have the same effect as the single-step versions in kv.py. However, they write to a pending revision (a
draft), which readers cannot see until the request has finished.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult, SlicedWork
from pyetcd.state.mvcc import bulk_delete, key_value_codec
from pyetcd.state.mvcc.bulk_delete import Deletions
from pyetcd.state.mvcc.incremental_write import RevisionDraft, free_tree
from pyetcd.state.mvcc.range import keys_cost, range_cost
from pyetcd.state.mvcc.response_chunks import Rope, is_pause
from pyetcd.state.mvcc.value_loader import ValueLoader

if TYPE_CHECKING:
    from pyetcd.state.apply.kv import KVApplier
    from pyetcd.state.mvcc.store import Store

MAX_SINGLE_STEP_KEYS: Final = 1000
"""The maximum number of keys that one step deletes. A key counts several times if its value is large or on disk."""
KEYS_PER_SLICE: Final = 2000
"""The number of keys that are detached from their leases, or freed from memory, in one time slice."""
PREV_KVS_PER_CHUNK: Final = 16
"""The number of previous values (prev_kvs) that are encoded at a time. The values may be large."""


def delete_range(applier: KVApplier, r: rpc.DeleteRangeRequest) -> SlicedWork | None:
    """Return a SlicedWork that applies a large DeleteRange request over several event loop iterations.

    Return None if the request deletes at most MAX_SINGLE_STEP_KEYS keys, because such a request can be applied in one
    step.
    """
    store = applier.store
    if not r.range_end or range_cost(store, r.key, r.range_end, MAX_SINGLE_STEP_KEYS) <= MAX_SINGLE_STEP_KEYS:
        return None
    return SlicedWork(partial(_delete_range, applier, r))


def _delete_range(applier: KVApplier, r: rpc.DeleteRangeRequest, work: SlicedWork) -> Iterator[ApplyResult | None]:
    draft = RevisionDraft(applier.store)
    changes = Deletions(draft.store.revision + 1)
    yield from with_backpressure(draft, bulk_delete.erase_steps(draft.store, r.key, r.range_end, 0, changes))
    yield from detach(applier, changes.keys)
    applier.count_delete(r)
    body = b"\x10" + varint(len(changes))
    if not r.prev_kv or applier.skips_ranges:
        yield _publish_deletion(draft, changes, body, work)
        return
    size, pieces = yield from prev_kvs(draft, changes.prevs)
    applied = _publish_deletion(draft, changes, body, work, with_prev=True)
    yield LargeApplyResult(applied.revision, body, changes, size, pieces)


def prev_kvs(draft: RevisionDraft, prevs: list[bytes]) -> Generator[None, None, tuple[int, Iterator[bytes]]]:
    """Return the size and the pieces of the ``prev_kvs`` field for the entries ``prevs``, yielding periodically."""
    reader, size = ValueLoader(draft.store), 0
    for at in range(0, len(prevs), KEYS_PER_SLICE):
        part = prevs[at : at + KEYS_PER_SLICE]
        read = yield from reader.read_ahead(Rope(key_value_codec.total_size(part), [part]))
        prevs[at : at + KEYS_PER_SLICE] = read.chunks[0]
        size += read.size
        yield
    return size, encode_prev_kvs(reader, prevs)


def encode_prev_kvs(reader: ValueLoader, prevs: list[bytes]) -> Iterator[bytes]:
    """Yield the encoded ``prev_kvs`` field of a DeleteRangeResponse in chunks.

    To free memory, the function replaces each item of ``prevs`` with empty bytes when it encodes that item.
    """
    for at in range(0, len(prevs), PREV_KVS_PER_CHUNK):
        part = prevs[at : at + PREV_KVS_PER_CHUNK]
        prevs[at : at + PREV_KVS_PER_CHUNK] = [b""] * len(part)
        for loaded in reader.load(part, True):
            yield loaded[0] if is_pause(loaded) else b"".join([b"\x1a" + prev[1:] for prev in loaded])


def revoke(applier: KVApplier, lease_id: int) -> SlicedWork | None:
    """Return a SlicedWork that revokes a lease and deletes its keys over several event loop iterations.

    Return None if the lease has at most MAX_SINGLE_STEP_KEYS keys, because such a lease can be revoked in one step.
    """
    keys = applier.lessor.keys_view(lease_id)
    return None if fits_one_step(applier.store, len(keys), keys) else SlicedWork(partial(_revoke, applier, lease_id))


def fits_one_step(store: Store, count: int, keys: Iterable[bytes]) -> bool:
    """Return whether one step can change ``count`` ``keys``, and send their previous values to the watchers."""
    return count <= MAX_SINGLE_STEP_KEYS and keys_cost(store, keys) <= MAX_SINGLE_STEP_KEYS


def _revoke(applier: KVApplier, lease_id: int, work: SlicedWork) -> Iterator[ApplyResult | None]:
    draft = RevisionDraft(applier.store)
    changes = Deletions(draft.store.revision + 1)
    keys = applier.lessor.keys_view(lease_id)
    yield from with_backpressure(draft, bulk_delete.erase_keys_steps(draft.store, keys, changes))
    yield from detach(applier, changes.keys)
    applier.lessor.revoke(lease_id)
    applier.count_revoked(len(changes))
    yield _publish_deletion(draft, changes, b"", work)


def with_backpressure(draft: RevisionDraft, steps: Iterator[None]) -> Iterator[None]:
    """Advance the iterator ``steps`` no faster than the backend can write.

    ``draft`` is the unfinished revision to which each step writes its changes. After each step, this generator yields
    at least once, and keeps yielding until the backend has accepted the changes.
    """
    for _ in steps:
        yield
        while not draft.batch.write():
            yield


def detach(applier: KVApplier, keys: Sequence[bytes]) -> Iterator[None]:
    """Detach ``keys`` from their leases, yielding periodically.

    To match etcd, the caller must detach the keys just before their deletion becomes visible to readers.
    """
    for at in range(0, len(keys), KEYS_PER_SLICE):
        applier.detach(keys[at : at + KEYS_PER_SLICE])
        yield


def _publish_deletion(
    draft: RevisionDraft, changes: Deletions, body: bytes, work: SlicedWork, *, with_prev: bool = False
) -> ApplyResult:
    """Make the large deletion in ``draft`` visible to readers, and return the result of the request.

    Args:
        draft: The unfinished revision that deletes the keys.
        body: The encoded response without its header field.
        work: The request's SlicedWork. The steps that free the deleted data are added to ``work.cleanup``.
        with_prev: Whether the response includes the previous values of the deleted keys.
    """
    draft.store.revision += 1
    # The old key tree and the lists of deleted data are too large to free at once, so later steps free them.
    work.cleanup += (free_tree(draft.publish()), free_list(changes.keys))
    if not with_prev:
        work.cleanup.append(free_list(changes.prevs))
    return ApplyResult(draft.base.revision, body, changes)


def free_list(entries: list[Any]) -> Iterator[None]:
    """Empty the list ``entries`` a few items at a time, and yield after each step so that other work can run."""
    while entries:
        del entries[-KEYS_PER_SLICE:]
        yield
