"""A watcher that is catching up reads only the changes of its own keys from the backend."""

from collections import Counter
from contextlib import contextmanager
from random import Random
from unittest.mock import patch

import pytest

from pyetcd.errors import DamagedState
from pyetcd.state.mvcc import history_reads, watch_history
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.key_value_codec import mod_of, value_of
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.revision import main_key, pack
from pyetcd.state.watch import history_scan, watcher
from tests.state.small_slices import small_slices
from tests.state.watch.store_with_hub import World

SIZES = {watch_history: {"BATCH": 3, "MAX_SKIPPED": 4}, history_scan: {"SLICE_CHANGES": 4, "SLICE_REVISIONS": 3}}


@contextmanager
def counted_reads():
    """Count the rows that the backend returns from point reads and from scans."""
    reads, get, scan = Counter(), MemoryBackend.get, MemoryBackend.scan

    def counted_get(*arguments):
        reads["get"] += 1
        return get(*arguments)

    def counted_scan(*arguments):
        rows = scan(*arguments)
        reads["scan"] += len(rows)
        return rows

    with patch.multiple(MemoryBackend, get=counted_get, scan=counted_scan):
        yield reads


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
    with small_slices(SIZES), counted_reads() as reads:
        world.sync()
    responses = [[(event.kv.mod_revision, event.kv.key) for event in r.events] for r in world.sink.take()]
    assert [event for events in responses for event in events] == expected
    assert sum(len(dict(events)) for events in responses) == len(dict(expected))
    assert len(expected) <= reads.total() <= 2 * len(expected)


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


def test_consecutive_puts_and_deletes_are_read_without_point_reads():
    world = World()
    for number in range(10):
        world.put(value=b"%d" % number)
        world.delete()
    world.stream.create(b"k", b"", start_revision=1)
    with counted_reads() as reads:
        world.sync()
    assert b",".join(event.kv.value for event in world.sink.take()[1].events) == b"0,,1,,2,,3,,4,,5,,6,,7,,8,,9,"
    assert not reads["get"]


@pytest.mark.parametrize(("size", "rows"), [(200, 199), (history_reads.SMALL_ROW_BYTES, 4 + 98)])
def test_scan_passes_over_cached_values_only_while_the_rows_are_small(size, rows):
    world, reader = World(cache_bytes=16 << 20), history_reads.HistoryReads()
    for number in [*range(200), *range(1, 200, 2)]:
        world.put(b"%d" % number, bytes(size))
    world.store.values.replace_contents(world.store.values)  # This forgets the replaced values.
    with counted_reads() as reads:
        for start, end in ((2, 7), (7, 202)):
            found = watch_history.changes(world.store, start, end, 1000, False, reads=reader)[0]
            assert [mod_of(change.kv) for _, (change,) in found] == list(range(start, end))
    assert reads.total() == rows


def test_consecutive_changes_are_scanned_from_the_first_value_that_is_not_cached():
    world = World(cache_bytes=1 << 20)
    for number in range(10):
        world.put(b"%d" % number, b"old")
    world.put(b"3", b"new")
    world.delete(b"6")
    world.store.values.replace_contents(world.store.values)  # This forgets the replaced values.
    with counted_reads() as reads:
        found = world.store.changes(1, 14, 100, with_prev=False)
    assert [value_of(change.kv) for _, (change,) in found[:-1]] == [b"old"] * 10 + [b"new"]
    assert found[-1][1][0].deleted
    assert (reads["scan"], reads["get"]) == (8, 0)


@pytest.mark.parametrize("key_size", [1, 127, 128, 16_384])
@pytest.mark.parametrize("value_size", [0, 200, 20_000])
def test_past_change_is_marked_as_a_creation_only_in_the_revision_that_created_the_key(key_size, value_size):
    world = World(puts=125)  # The revisions reach a second varint byte.
    for _ in range(2):
        world.put(b"a" * key_size, bytes(value_size))
        world.put(b"a" * key_size, bytes(value_size))
        world.delete(b"a" * key_size)
    assert [change.created for _, (change,) in world.store.changes(127, 133, 100)] == [True, False, False] * 2


@pytest.mark.parametrize("missing", [2, 4, 6])
def test_row_that_is_missing_from_a_scan_is_reported(missing):
    store = World(puts=5).store
    store.backend.delete(Bucket.KEY, main_key(missing))
    with pytest.raises(DamagedState, match=f"revision {missing}.0 "):
        watch_history.changes(store, 1, 7, 100, False)


def test_read_of_two_revisions_examines_only_three_changes():
    examined = []

    def select(keys):
        examined.extend(keys)
        return list(range(len(keys)))

    watch_history.changes(World(puts=50).store, 1, 52, 2, True, select=select)
    assert len(examined) == 3


def test_fetch_after_small_values_reads_at_most_eight_rows_at_once():
    store = World(puts=50).store
    with counted_reads() as reads:
        for consumed, _ in enumerate(store.fetch_each([pack(main, 0) for main in range(2, 52)])):
            assert reads.total() <= consumed + 8


def test_stream_that_fills_before_a_partly_read_revision_pauses_without_another_read():
    world = World()
    for _ in range(10):
        txn = world.store.begin()
        for key in (b"a", b"b", b"c"):
            txn.put(key, bytes(100))
        txn.end()
    world.stream.create(b"a", b"z", start_revision=1)
    world.sink.reading = False
    with small_slices(SIZES, {watcher: {"HIGH_WATER": 100}}):
        world.hub.sync_step(0.0)
        with counted_reads() as reads:
            world.sync()
        assert not reads.total()
        world.sink.reading, world.sink.pending = True, 0
        world.stream.drained()
        world.sync()
    assert [event.kv.mod_revision for r in world.sink.take() for event in r.events] == sorted([*range(2, 12)] * 3)


@pytest.mark.parametrize("prev_kv", [False, True])
def test_large_values_are_read_in_small_steps_and_sent_in_one_response_without_joining(prev_kv):
    world = World()
    for _ in range(6):
        world.put(value=bytes(600_000))
    world.stream.create(b"k", start_revision=1, prev_kv=prev_kv)
    with patch.object(world.sink, "send_pieces", wraps=world.sink.send_pieces) as send_pieces:
        assert world.hub.sync_step(0.0) == 0.0
        assert world.said() == [(0, "created", 7)]
        world.sync()
    assert world.said() == [(0, "2 3 4 5 6 7", 7)]
    assert len(send_pieces.call_args.args[0]) > 6


@pytest.mark.parametrize("prev_kv", [False, True])
def test_lagging_watcher_catches_up_while_each_step_is_followed_by_more_bytes_than_a_normal_step_reads(prev_kv):
    world, value = World(), bytes(1000)
    world.hub.connect(put_bytes=lambda: world.store.revision * len(value))
    for _ in range(30):
        world.put(value=value)
    world.stream.create(b"k", start_revision=1, prev_kv=prev_kv)
    with small_slices({history_scan: {"SLICE_BYTES": 2 * len(value)}}):
        while world.hub.sync_step(0.0) is not None:
            assert world.store.revision < 100
            for _ in range(5):
                world.put(value=value)
    received = [event.kv.mod_revision for response in world.sink.take() for event in response.events]
    assert received == list(range(2, world.store.revision + 1))


def test_fragments_of_a_large_revision_are_sent_without_joining():
    world = World(fragment_limit=1 << 20)
    for number in range(600):
        world.put(b"%03d" % number, bytes(5000))
    world.delete(b"0", b"9")
    world.stream.create(b"0", b"9", start_revision=world.store.revision, prev_kv=True, fragment=True)
    with patch.object(world.sink, "send_pieces", wraps=world.sink.send_pieces) as send_pieces:
        world.sync()
    _, *fragments = world.sink.take()
    assert [each.fragment for each in fragments] == [True, True, False]
    assert [event.prev_kv.key for each in fragments for event in each.events] == [b"%03d" % n for n in range(600)]
    assert max(len(piece) for call in send_pieces.call_args_list for piece in call.args[0]) <= watcher.PIECE_BYTES


@pytest.mark.parametrize("puts", [40, 100], ids=["scan ends", "buffers are full"])
def test_watchers_that_share_a_slow_stream_receive_all_events_that_were_read_before_it_filled(puts):
    world = World()
    for number in range(puts):
        world.put(b"%d" % (number % 10), bytes(100_000))
    world.sink.reading = False
    for number in range(10):
        world.stream.create(b"%d" % number, start_revision=1)
    world.sync()
    assert world.sink.pending + world.hub.budget.held_bytes < history_scan.BATCH_BYTES + history_scan.SLICE_BYTES
    world.sink.reading, world.sink.pending = True, 0
    world.stream.drained()
    assert {response.watch_id for response in world.sink.take() if response.events} == set(range(10))


def test_stream_of_a_backlogged_connection_receives_no_events_after_it_has_filled():
    world = World()
    for number in range(100):
        world.put(b"%d" % number, bytes(10_000))
    world.sink.reading, world.sink.backlogged = False, True
    for number in range(100):
        world.stream.create(b"%d" % number, start_revision=1)
    world.sync()
    assert 0 < world.sink.pending - watcher.BACKLOGGED_HIGH_WATER < 11_000


@pytest.mark.parametrize("row_seconds", [0, 0.0002, 0.01])
@pytest.mark.parametrize("puts_per_revision", [1, 30])
@pytest.mark.parametrize("prev_kv", [False, True])
def test_lagging_watcher_reads_each_row_once_whichever_limit_ends_a_step(row_seconds, puts_per_revision, prev_kv):
    world, values = World(), [b"%0500d" % number for number in range(600)]
    for first in range(0, len(values), puts_per_revision):
        txn = world.store.begin()
        for number in range(first, first + puts_per_revision):
            txn.put(b"k%d" % (number % 30), values[number])
        txn.end()
    world.stream.create(b"k", b"l", start_revision=1, prev_kv=prev_kv)
    with small_slices({history_scan: {"SLICE_BYTES": 10_000}}), counted_reads() as reads:
        world.store.values.budget.now = lambda: reads.total() * row_seconds
        world.sync()
    events = [event for response in world.sink.take() for event in response.events]
    previous = values[:-30] if prev_kv else []
    assert [event.kv.value for event in events] == values
    assert [event.prev_kv.value for event in events if event.HasField("prev_kv")] == previous
    assert reads.total() == len(values) + len(previous)


def test_steps_that_a_slow_disk_ends_early_look_up_each_change_only_a_few_times():
    world, count = World(), 2000
    for _ in range(count // 100):
        txn = world.store.begin()
        for number in range(100):
            txn.put(b"k%d" % number, b"v")
        txn.end()
    world.stream.create(b"k", b"l", start_revision=1, prev_kv=True)
    previous = patch.object(watch_history, "put_before", wraps=watch_history.put_before)
    with counted_reads() as reads, previous as lookups:
        world.store.values.budget.now = lambda: reads.total() * 0.01
        world.sync()
    assert sum(len(response.events) for response in world.sink.take()) == count
    assert count <= lookups.call_count < 4 * count


@pytest.mark.parametrize(("writes", "seconds"), [(0, history_reads.READ_SECONDS), (20, history_reads.MAX_READ_SECONDS)])
def test_lagging_watcher_catches_up_on_a_slow_disk_and_takes_long_steps_only_to_overtake_writers(writes, seconds):
    world, durations = World(puts=200), []
    budget = world.store.values.budget
    world.stream.create(b"k", start_revision=1, prev_kv=True)
    with counted_reads() as reads:
        budget.now = lambda: reads.total() * 0.001
        began = budget.now()
        while world.hub.sync_step(0.0) is not None:
            durations.append(budget.now() - began)
            assert len(durations) < 200
            for _ in range(writes):
                world.put()
            began = budget.now()
    received = [event.kv.mod_revision for response in world.sink.take() for event in response.events]
    assert received == list(range(2, world.store.revision + 1))
    assert max(durations[len(durations) // 2 :]) < seconds + 0.01


@pytest.mark.parametrize("watchers", [1, 3])
def test_slow_client_pauses_the_scan_before_it_reads_events_that_it_cannot_send(watchers):
    world = World()
    for _ in range(4000):
        world.put(value=bytes(3000))
    world.sink.reading = False
    for _ in range(watchers):
        world.stream.create(b"k", start_revision=1)
    with counted_reads() as reads:
        for _ in range(10):
            world.sync()
            unsent = world.sink.pending + world.hub.budget.held_bytes
            assert unsent < history_scan.BATCH_BYTES + history_scan.SLICE_BYTES
            while world.sink.pending:
                world.sink.pending = 0
                world.stream.drained()
    assert sum(len(response.events) for response in world.sink.take()) == 4000 * watchers
    assert reads.total() <= 4010  # A scan looks one row ahead.
