"""Reduces the sizes of leaves, time slices and batches, so that small examples cross every boundary.

This module lists every size that tests reduce.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from types import ModuleType
from unittest.mock import patch

from pyetcd.member import applier
from pyetcd.state.apply import large_requests, large_txn, txn
from pyetcd.state.mvcc import (
    bulk_delete,
    compaction,
    hashes,
    history,
    incremental_write,
    key_tree,
    mirrored_transactions,
    range,
    range_sorting,
    rebuild_index,
    response_chunks,
    sorted_keys,
    watch_history,
)
from pyetcd.state.watch import large_revision_delivery

Sizes = Mapping[ModuleType, Mapping[str, int]]

STORE_SIZES: Sizes = {
    key_tree: {"FULL": 6, "LOADED": 4, "SPARSE": 2},
    sorted_keys: {"FULL": 4, "MANY": 2},
    history: {"LONG": 3},
    response_chunks: {"PIECE": 40},
    range: {"PIECE": 3, "SLICE": 2, "IDLE": 1},
    range_sorting: {"RUN": 2, "LIKE_GO": 0},  # the model keeps ties in key order
    watch_history: {"BATCH": 3},
    hashes: {"BATCH": 3},
    rebuild_index: {"BATCH": 5},
    compaction: {"INDEX_SLICE": 2, "TRIM_SLICE": 2},
}
ONE_KEY_AT_A_TIME: Sizes = {
    large_requests: {"AT_ONCE": 0, "DETACHED": 2, "SHOWN": 2},
    large_txn: {"NOTED": 1},
    txn: {"AT_ONCE": 0, "COMPARED": 0, "OPERATIONS": 1},
    bulk_delete: {"SLICE": 1, "SORTED": 1},
    incremental_write: {"LEAVES": 1},
}
ONE_KEY_A_TURN: Sizes = {
    bulk_delete: {"SLICE": 2, "SORTED": 2},
    large_requests: {"AT_ONCE": 1, "DETACHED": 2},
    txn: {"AT_ONCE": 1},
    key_tree: {"FULL": 2, "LOADED": 1, "SPARSE": 1},
    mirrored_transactions: {"SLICE": 2},
    large_revision_delivery: {"SLICE_WORK": 2},
    applier: {"MAX_SLICES": 1},
}


@contextmanager
def small_slices(*tables: Sizes) -> Iterator[None]:
    """Apply the sizes in the given tables for the duration of a ``with`` block."""
    with ExitStack() as stack:
        for sizes in tables:
            for module, values in sizes.items():
                stack.enter_context(patch.multiple(module, **values))
        yield
