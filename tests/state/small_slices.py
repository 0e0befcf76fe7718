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
    value_loader,
    watch_history,
)
from pyetcd.state.watch import incremental_delivery

Sizes = Mapping[ModuleType, Mapping[str, int]]

STORE_SIZES: Sizes = {
    key_tree: {"MAX_LEAF_KEYS": 6, "INITIAL_LEAF_KEYS": 4, "SPARSE": 2},
    sorted_keys: {"MAX_CHUNK_KEYS": 4, "MERGE_THRESHOLD": 2},
    history: {"MAX_TUPLE_LENGTH": 3},
    response_chunks: {"PIECE": 40},
    range: {"BATCH_KEYS": 3, "SLICE": 2, "BATCH_OVERHEAD": 1},
    range_sorting: {"RUN": 2, "MAX_GO_SORT_ENTRIES": 0},  # the model keeps ties in key order
    watch_history: {"BATCH": 3, "MAX_SKIPPED": 2},
    value_loader: {"READ_ROWS": 2, "STEP_READS": 2, "READ_AHEAD_BYTES": 50, "GUARANTEED_BYTES": 20},
    hashes: {"BATCH": 3},
    rebuild_index: {"BATCH": 5},
    compaction: {"INDEX_SLICE": 2, "TRIM_SLICE": 2},
}
ONE_KEY_AT_A_TIME: Sizes = {
    large_requests: {"MAX_SINGLE_STEP_KEYS": 0, "KEYS_PER_SLICE": 2, "PREV_KVS_PER_CHUNK": 2},
    large_txn: {"DELETIONS_PER_SLICE": 1},
    txn: {"MAX_SINGLE_STEP_COST": 0, "COMPARED_KEYS_PER_SLICE": 0, "OPS_PER_SLICE": 1},
    bulk_delete: {"SLICE": 1, "GROUPED_KEYS_PER_SLICE": 1},
    incremental_write: {"LEAVES": 1},
}
ONE_KEY_A_TURN: Sizes = {
    bulk_delete: {"SLICE": 2, "GROUPED_KEYS_PER_SLICE": 2},
    large_requests: {"MAX_SINGLE_STEP_KEYS": 1, "KEYS_PER_SLICE": 2},
    txn: {"MAX_SINGLE_STEP_COST": 1},
    key_tree: {"MAX_LEAF_KEYS": 2, "INITIAL_LEAF_KEYS": 1, "SPARSE": 1},
    mirrored_transactions: {"SLICE": 2},
    incremental_delivery: {"SLICE_WORK": 2},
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
