"""A watcher that is catching up reads only the changes of its own keys from the backend."""

from random import Random
from unittest.mock import patch

import pytest

from pyetcd.state.mvcc import watch_history
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.watch import history_scan
from tests.state.small_slices import small_slices
from tests.state.watch.store_with_hub import World

SIZES = {watch_history: {"BATCH": 3, "MAX_SKIPPED": 4}, history_scan: {"SLICE_CHANGES": 4, "SLICE_REVISIONS": 3}}


@pytest.mark.parametrize("end", [b"", b"08"], ids=["key", "range"])
@pytest.mark.parametrize("puts_per_revision", [1, 3, 20])
def test_lagging_watcher_receives_whole_revisions_and_reads_no_other_keys(end, puts_per_revision):
    world, random, expected = World(), Random(1), []
    for _ in range(200):
        txn = world.store.begin()
        for key in random.sample([b"%02d" % number for number in range(30)], puts_per_revision):
            txn.put(key, b"v")
            if key == b"05" or b"05" < key < end:
                expected.append((txn.revision, key))
        txn.end()
    world.stream.create(b"05", end, start_revision=1)
    with small_slices(SIZES), patch.object(MemoryBackend, "get", wraps=world.store.backend.get) as get:
        world.sync()
    responses = [[(event.kv.mod_revision, event.kv.key) for event in r.events] for r in world.sink.take()]
    assert [event for events in responses for event in events] == expected
    assert sum(len(dict(events)) for events in responses) == len(dict(expected))
    assert len(expected) <= get.call_count <= 2 * len(expected)


def test_events_that_are_far_apart_are_found_in_several_steps_and_sent_in_one_response():
    world = World(puts=1)
    for _ in range(50):
        world.put(b"other")
    world.put()
    world.stream.create(b"k", b"", start_revision=1)
    with small_slices(SIZES):
        assert world.hub.sync_step(0.0) == 0.0
        world.sync()
    assert world.said() == [(0, "created", 53), (0, "2 53", 53)]


def test_watch_from_the_compact_revision_omits_a_change_that_the_compaction_removed():
    world = World()
    txn = world.store.begin()
    txn.put(b"k", b"1")
    txn.put(b"k", b"2")
    txn.end()
    world.compact(2)
    world.stream.create(b"k", b"", start_revision=2)
    world.sync()
    assert world.said() == [(0, "created", 2), (0, "2", 2)]
