"""All streams share one budget for unsent responses, and a stream that loses its backlog misses no event."""

from random import Random
from unittest.mock import patch

import pytest

from pyetcd.state.watch import backlog, history_scan, hub, incremental_delivery, watcher
from pyetcd.state.watch.stream import WatchStream
from tests.state.small_slices import small_slices
from tests.state.watch.recorded_sink import RecordedSink
from tests.state.watch.store_with_hub import World


def open_streams(world, count, key=b"k", end=b"", **options):
    """Return streams whose clients do not read."""
    streams = [WatchStream(world.hub, RecordedSink()) for _ in range(count)]
    for stream in streams:
        stream.create(key, end, **options)
        stream.sink.reading = False
    return streams


def unsent(world, streams):
    return world.hub.budget.held_bytes + sum(stream.sink.pending for stream in streams)


def read_all(world, stream):
    stream.sink.reading, stream.sink.pending = True, 0
    stream.drained()
    world.sync()
    return [event.kv.mod_revision for response in stream.sink.take() for event in response.events]


def test_stalled_streams_stay_within_the_budget_and_miss_no_event():
    world = World()
    streams = open_streams(world, 30)
    for _ in range(120):
        world.put(value=bytes(20_000))
        assert unsent(world, streams) < backlog.BUDGET_BYTES + 30 * 2 * backlog.SINK_BYTES
    for stream in streams:
        assert read_all(world, stream) == list(range(2, 122))
    assert world.hub.budget.held_bytes == world.hub.budget.blocked_bytes == 0


def test_streams_that_stall_while_catching_up_stay_within_the_budget():
    world, streams = World(), []
    for _ in range(100):
        world.put(value=bytes(30_000))
    for _ in range(30):
        streams += open_streams(world, 1, start_revision=1)
        world.sync()
    large_responses = backlog.BLOCKED_BYTES + history_scan.BATCH_BYTES
    assert unsent(world, streams) < backlog.BUDGET_BYTES + large_responses + 30 * 2 * backlog.SINK_BYTES
    assert read_all(world, streams[-1]) == list(range(2, 102))


def test_client_that_reads_in_bursts_is_not_paused_or_canceled_while_stalled_streams_exhaust_the_budget():
    world = World()
    open_streams(world, 40)
    for _ in range(20):
        world.put(value=bytes(50_000))
    (reader,) = open_streams(world, 1)
    for _ in range(8):
        open_streams(world, 3)
        first = world.store.revision + 1
        for _ in range(20):
            world.put(value=bytes(50_000))
        world.compact(world.store.revision)
        assert not reader.victims
        assert read_all(world, reader) == list(range(first, first + 20))
        reader.sink.reading = False


def test_slow_reader_keeps_its_backlog_when_other_streams_stall_after_its_last_read():
    world = World()
    (reader,) = open_streams(world, 1)
    for _ in range(20):
        world.put(value=bytes(50_000))
    reader.sink.pending = 0
    reader.drained()
    open_streams(world, 40, b"other")
    for _ in range(20):
        world.put(b"other", bytes(50_000))
    world.compact(world.store.revision)
    assert not reader.victims and read_all(world, reader) == list(range(2, 22))


@pytest.mark.parametrize("stalled", [0, 1, 3])
def test_event_that_is_larger_than_the_budget_is_delivered(stalled):
    world = World()
    world.stream.create(b"k")
    streams = open_streams(world, stalled)
    with patch.object(backlog, "BUDGET_BYTES", 100_000):
        for _ in range(3):
            world.put(value=bytes(300_000))
        assert [line[1] for line in world.said()] == ["created", "2", "3", "4"]
        for stream in streams:
            stream.sink.pending = 0
            stream.drained()
        assert [read_all(world, stream) for stream in streams] == [[2, 3, 4]] * stalled


@pytest.mark.parametrize("how", ["one value", "transaction", "in slices", "history", "history in parts"])
def test_watchers_of_the_same_keys_share_the_memory_of_a_large_response(how):
    world, is_history = World(), how.startswith("history")
    txn = world.store.begin()
    count = {"one value": 1, "history in parts": 1000}.get(how, 20)
    streams = open_streams(world, 0 if is_history else 5, b"a", b"z")
    for number in range(count):
        txn.put(b"k%d" % number, bytes(200_000 // count))
    changes = txn.end()
    streams += open_streams(world, 5 if is_history else 0, b"a", b"z", start_revision=1)
    sent = []
    for stream in streams:
        stream.sink.send_pieces = sent.append
    if how == "in slices":
        list(world.hub.notify_steps(2, changes))
    elif not is_history:
        world.hub.notify(2, changes)
    world.sync()
    assert len(sent) == 5 and len({id(pieces[1]) for pieces in sent}) == 1


def test_closed_stream_returns_its_share_of_the_budget():
    world = World()
    (stream,) = open_streams(world, 1)
    for _ in range(5):
        world.put(value=bytes(100_000))
    budget = world.hub.budget
    assert budget.held_bytes and budget.blocked_bytes
    stream.close()
    assert (budget.held_bytes, budget.blocked_bytes, budget.waiting) == (0, 0, {})


class Client:
    """Checks the responses of one stream against the log of all changes."""

    def __init__(self, world, log):
        self.log, self.sink = log, RecordedSink()
        self.stream = WatchStream(world.hub, self.sink)
        self.requested, self.active, self.fragments = [], {}, []

    def create(self, random, revision):
        id, key = random.choice([1, 2, 300, -7]), random.choice([b"a", b"b"])
        if id in self.stream.watchers:
            self.stream.cancel(id)
        start = random.randint(max(1, revision - 20), revision + 1)
        self.requested.append([key, start])
        options = {name: random.random() < 0.5 for name in ("fragment", "prev_kv", "progress")}
        self.stream.create(key, b"z", start, watch_id=id, **options)

    def expected(self, id, last):
        key, start = self.active[id]
        return [change for change in self.log if start <= change[0] <= last and change[1] >= key]

    def check(self):
        for response in self.sink.take():
            id = response.watch_id
            assert response.events or not self.fragments
            self.fragments += [(event.kv.mod_revision, event.kv.key) for event in response.events]
            if response.created:
                self.active[id] = self.requested.pop(0)
            elif response.canceled:
                del self.active[id]
            elif not response.events:
                assert not any(
                    self.expected(each, response.header.revision) for each in self.active if id in (-1, each)
                )
            elif not response.fragment:
                events, self.fragments = self.fragments, []
                assert events == self.expected(id, events[-1][0])
                self.active[id][1] = events[-1][0] + 1


SMALL = {
    backlog: {"SINK_BYTES": 150, "BUDGET_BYTES": 1500, "BLOCKED_BYTES": 600},
    watcher: {"SINK_BYTES": 150, "HIGH_WATER": 1200, "JOINED_BYTES": 400},
    hub: {"SINK_BYTES": 150, "MAX_QUEUED_BYTES": 700},
    history_scan: {"BATCH_REVISIONS": 4, "SLICE_REVISIONS": 3, "SLICE_CHANGES": 2, "BACKLOGGED_HIGH_WATER": 100},
    incremental_delivery: {"SLICE_WORK": 2},
}


def disturb(world, clients, random):
    client, choice = random.choice(clients), random.random()
    if choice < 0.1:
        client.create(random, world.store.revision)
    elif choice < 0.2:
        client.stream.report_progress()
        client.stream.send_periodic_progress()
    elif choice < 0.3:
        client.sink.reading, client.sink.pending = random.random() < 0.2, 0
        client.stream.drained()
    elif choice < 0.7:
        world.now += 0.1
        world.hub.sync_step(world.now)
    else:
        world.hub.flush()
    world.hub.check()


@pytest.mark.parametrize("seed", range(30))
def test_streams_receive_every_event_once_and_in_order_while_backlogs_are_discarded(seed):
    random, world, log = Random(seed), World(fragment_limit=200), []
    discard = backlog.Backlog.discard_events
    with (
        small_slices(SMALL),
        patch.object(backlog.Backlog, "discard_events", autospec=True, side_effect=discard) as discards,
    ):
        clients = [Client(world, log) for _ in range(4)]
        for _ in range(150):
            txn, keys = world.store.begin(), random.sample([b"a", b"b", b"c", b"d"], random.choice([1, 1, 1, 4]))
            for key in keys:
                txn.put(key, bytes(random.choice([1, 1, 30, 200])))
            changes = txn.end()
            log += [(world.store.revision, key) for key in keys]
            if random.random() < 0.2:
                for _ in world.hub.notify_steps(world.store.revision, changes):
                    disturb(world, clients, random)
            else:
                world.hub.notify(world.store.revision, changes)
            for _ in range(3):
                disturb(world, clients, random)
        world.hub.flush()
        for client in clients:
            client.sink.reading, client.sink.pending = True, 0
            client.stream.drained()
        world.sync()
    assert discards.call_count > 3
    for client in clients:
        client.check()
        assert not any(client.expected(id, world.store.revision) for id in client.active)
    assert world.hub.budget.held_bytes == world.hub.budget.blocked_bytes == 0


def test_event_that_many_watchers_share_counts_once_so_that_a_compaction_cancels_none():
    world = World()
    streams = open_streams(world, 30)
    for stream in streams:
        for _ in range(9):
            stream.create(b"k", b"")
    world.put(value=bytes(100_000))
    world.put(value=b"small")
    assert world.hub.budget.held_bytes < 1 << 20
    world.compact(3)
    for stream in streams:
        assert read_all(world, stream) == [2] * 10 + [3] * 10
    assert world.hub.budget.held_bytes == 0
