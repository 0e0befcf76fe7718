"""The limits that a script can shrink, so that a few small requests reach the code for large or rare cases."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from random import Random
from types import ModuleType
from typing import NamedTuple

CACHE_LIMITS = (0, 300, 4000, 1 << 30)


class Tuning(NamedTuple):
    """Settings that the simulation passes to each member as arguments. They also work in the mypyc build."""

    segment_bytes: int = 5000
    checkpoint_entries: int = 10
    kept_entries: int = 5  # A member that is further behind needs a snapshot.
    compaction_batch: int = 3
    fragment_bytes: int = 1 << 20
    heartbeat_ms: int = 100
    iteration_us: int = 0  # the time between event loop iterations, in which other events can arrive
    combined_commits: int = 1  # the number of applied batches that share one database write
    cache_rotation: int = 0  # Any other value than 0 gives neighboring members different CACHE_LIMITS.

    def cache_bytes(self, member: int) -> int:
        return CACHE_LIMITS[(self.cache_rotation + member) % len(CACHE_LIMITS) if self.cache_rotation else -1]


DEFAULT_TUNING = Tuning()
TUNINGS = {
    "segment_bytes": (1600, 5000, 20_000),  # multiples of 8, the alignment of WAL records
    "checkpoint_entries": (5, 20, 50, 1000),
    "kept_entries": (1, 3, 5, 5, 10_000),
    "compaction_batch": (1, 3, 20),
    "fragment_bytes": (100, 1000),
    "heartbeat_ms": (100, 200, 200),
    "iteration_us": (0, 200, 1000, 3000),
    "combined_commits": (1, 3, 10),
    "cache_rotation": (1, 2, 3, 4),
}

FEW = (1, 2, 5)
CONSTANTS = {
    "api.http.peer_port": {"_BATCH_KEYS": (0, 3)},
    "api.rpc.kv": {"LAZY_REPLY_BYTES": (1, 200)},
    "api.rpc.lease": {
        **dict.fromkeys(("MAX_CACHED_REQUESTS", "SHARED_ON_LEADER", "_RENEWALS_PER_ITERATION"), FEW),
        **dict.fromkeys(("FORWARDED_PER_STREAM", "SHARED_FORWARDED"), (24, 40)),
    },
    "consensus.rafthttp.lease_batch": {"MAX_REQUESTS": FEW},
    "api.rpc.range_stream": {"FIRST_CHUNK": FEW},
    "consensus.raft.in_flight_requests": {"READ_RETRY_TICKS": (2, 3), "MAX_FORWARDED_BYTES": (5000,)},
    "consensus.rafthttp.out_of_order_appends": {"MAX_HELD_BYTES": (300, 5000)},
    "member.applier": {"MAX_APPLY_BACKLOG": (3, 20), "MAX_SLICES": (1, 2)},
    "member.queue_limits": dict.fromkeys(
        ("MAX_LEADERLESS_BYTES", "MAX_READ_BYTES", "MAX_BACKLOG_BYTES"), (10_000, 50_000)
    ),
    "member.compactor": {"EAGER_STEPS": (0, 1)},
    "state.apply.bulk_put": {"MIN_OPERATIONS": (2, 4)},
    "state.apply.large_requests": {"MAX_SINGLE_STEP_KEYS": FEW, "KEYS_PER_SLICE": (2, 9), "PREV_KVS_PER_CHUNK": FEW},
    "state.apply.large_txn": {"DELETIONS_PER_SLICE": FEW},
    "state.apply.txn": {"MAX_SINGLE_STEP_COST": (2, 5, 12), "COMPARED_KEYS_PER_SLICE": FEW, "OPS_PER_SLICE": FEW},
    "state.mvcc.backend": {"BATCH_BYTES": (100, 2000)},
    "state.mvcc.bulk_delete": {"SLICE": FEW, "GROUPED_KEYS_PER_SLICE": FEW},
    "state.mvcc.compaction": {"INDEX_SLICE": (2, 9), "DROP_SLICE": (2, 9), "TRIM_SLICE": (3, 20)},
    "state.mvcc.hashes": {"BATCH": (5, 20), "LEAVES": FEW, "CACHED": FEW, "ENTRIES_PER_STEP": (5, 20)},
    "state.mvcc.history": {"MAX_TUPLE_LENGTH": (2, 4)},
    "state.mvcc.key_tree": {"MAX_LEAF_KEYS": (8,), "INITIAL_LEAF_KEYS": (4, 5), "SPARSE": (2, 3)},
    "state.mvcc.bulk_insert": {"MAX_KEYS": (3, 4)},
    "state.mvcc.range": {"BATCH_KEYS": FEW, "SLICE": FEW},
    "state.mvcc.range_sorting": {"RUN": (2, 5)},
    "state.mvcc.rebuild_index": {"BATCH": (3, 20)},
    "state.mvcc.response_chunks": {"PIECE": (50, 500)},
    "state.mvcc.sorted_keys": {"MAX_CHUNK_KEYS": (4, 8), "MERGE_THRESHOLD": (2, 4)},
    "state.mvcc.value_loader": {"READ_ROWS": FEW, "STEP_READS": FEW},
    "state.mvcc.watch_history": {"BATCH": FEW, "MAX_SKIPPED": FEW, "PART_BYTES": (100, 2000)},
    "state.watch.backlog": dict.fromkeys(("SINK_BYTES", "BUDGET_BYTES", "BLOCKED_BYTES"), (50, 1000)),
    "state.watch.catch_up": {"MAX_SCAN_WATCHERS": (2, 3), "NEAR_REVISIONS": (2, 10)},
    "state.watch.history_scan": {
        **dict.fromkeys(("BATCH_REVISIONS", "MAX_REVISIONS", "SLICE_CHANGES", "SLICE_WORK"), (5, 12)),
        **dict.fromkeys(("SLICE_REVISIONS", "FIRST_SLICE"), (2, 5)),
        "BATCH_BYTES": (200, 5000),
        "SLICE_BYTES": (50, 1000),
    },
    "state.watch.hub": {"MAX_QUEUED_BYTES": (50, 1000)},
    "state.watch.incremental_delivery": {"SLICE_WORK": FEW},
    "state.watch.watcher": {"PIECE_BYTES": (1, 100), "JOINED_BYTES": (50, 1000)},
    "storage.wal": {"_INLINE_BYTES": (0, 500), "_MAX_INLINE_ENTRIES": FEW},
    "storage.wal_reader": {"EARLIER_ENTRIES": (2, 10)},
}
"""The small values of the server's constants, by module. The constants of one module shrink together."""


def threshold_steps(random: Random) -> list[str]:
    """Return the steps that choose a random tuning, and shrink the constants of a random subset of the modules."""
    share = random.choice((0.4, 0.8, 1.0))

    def choose(choices: Mapping[str, tuple[int, ...]]) -> str:
        return " ".join(f"{name}={random.choice(values)}" for name, values in choices.items())

    modules = [module for module in CONSTANTS if random.random() < share]
    if "state.mvcc.key_tree" in modules:  # A bulk insertion must fit in half a leaf.
        modules = list(dict.fromkeys((*modules, "state.mvcc.bulk_insert")))
    return [f"tune {choose(TUNINGS)}", *(f"shrink {module} {choose(CONSTANTS[module])}" for module in modules)]


@contextmanager
def shrunk(module: str, values: Mapping[str, int]) -> Iterator[None]:
    """Replace constants of a module of pyetcd. This has no effect in the mypyc build, which inlines constants."""
    originals = [(holder, name, getattr(holder, name)) for name in values for holder in _holders(module, name)]
    for holder, name, _ in originals:
        setattr(holder, name, values[name])
    try:
        yield
    finally:
        for holder, name, value in originals:
            setattr(holder, name, value)


@cache
def _holders(module: str, name: str) -> list[ModuleType]:
    """Return the module that defines a constant, and the modules that import the constant by name."""
    home = import_module(f"pyetcd.{module}")
    if not str(home.__file__).endswith(".py"):
        return []
    value = getattr(home, name)
    loaded = [vars(each) for path, each in list(sys.modules.items()) if path.startswith("pyetcd.")]
    importers = [each for each in loaded if each.get(name) is value and name not in each.get("__annotations__", ())]
    return [home, *(sys.modules[each["__name__"]] for each in importers)]
