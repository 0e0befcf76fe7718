"""The guarantees of docs/protocol/watch.md#delivery-guarantees are checked against a reference model.

Clients stall, compactions overtake watchers, watchers are created and canceled, and progress is requested. The model is
the list of all events. A client checks each response on arrival. When the test lets every client read (settle), all
outstanding events must arrive.
"""

from __future__ import annotations

from collections.abc import Sequence
from unittest.mock import patch

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from pyetcd.errors import Compacted, FutureRevision
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.pb.rpc_pb2 import WatchResponse
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.store import Store
from pyetcd.state.watch import catch_up, history_scan, hub, incremental_delivery, watcher
from pyetcd.state.watch.hub import WatchHub
from pyetcd.state.watch.stream import WatchStream
from pyetcd.state.watch.watcher import NO_DELETE, NO_PUT
from tests.examples import examples
from tests.state.watch.recorded_sink import RecordedSink

KEYS = st.sampled_from([b"a", b"b", b"ba", b"bb", b"c"])
RANGES = st.sampled_from([(b"a", b""), (b"b", b""), (b"b", b"c"), (b"a", b"bb"), (b"", b"\0"), (b"bb", b"\0")])
FILTERS = st.sampled_from([(), (), (NO_PUT,), (NO_DELETE,), (NO_PUT, NO_DELETE), (7,)])
CLIENTS = st.sampled_from([0, 1])
BATCH = 3  # revisions in one catch-up response


class Past:
    """The events of every revision in order, and the value of each key at every revision."""

    def __init__(self) -> None:
        self.events: dict[int, list[tuple[bool, KeyValue]]] = {}
        self.live: list[dict[bytes, KeyValue]] = [{}, {}]

    def record(self, revision: int, changes: list[tuple[bytes, bytes | None]]) -> None:
        assert revision == len(self.live)
        before, now = self.live[-1], dict(self.live[-1])
        events = []
        for key, value in changes:
            if value is None:
                del now[key]
                events.append((True, KeyValue(key=key, mod_revision=revision)))
                continue
            old = now.get(key) or KeyValue(create_revision=revision)
            now[key] = KeyValue(
                key=key, value=value, create_revision=old.create_revision, mod_revision=revision,
                version=old.version + 1,
            )  # fmt: skip
            events.append((False, now[key]))
        assert before is not now
        self.live.append(now)
        self.events[revision] = events

    def prev(self, key: bytes, revision: int) -> KeyValue | None:
        return self.live[revision - 1].get(key)


class Ward:
    """The client's view of one watcher."""

    def __init__(self, world: Guarantees, request: dict[str, object], range: tuple[bytes, bytes], next: int) -> None:
        self.world = world
        self.key, self.end = range[0] or b"\0", range[1]
        self.filters: tuple[int, ...] = request["filters"]  # type: ignore[assignment]
        self.prev_kv = bool(request["prev_kv"])
        self.next = next  # all events before this revision have been delivered
        self.bookmark = 0
        self.fragments: list[Event] = []
        self.compacted = False

    def owed(self, revision: int) -> list[tuple[bool, KeyValue]]:
        """Return the events of a revision that match the watcher."""
        return [
            (deleted, kv)
            for deleted, kv in self.world.past.events.get(revision, [])
            if (kv.key == self.key if not self.end else kv.key >= self.key and (self.end == b"\0" or kv.key < self.end))
            and (NO_DELETE if deleted else NO_PUT) not in self.filters
        ]

    def acceptable(self, revision: int) -> list[list[tuple[bool, KeyValue]]]:
        """Return the valid event lists for a revision. After a compaction, overwritten events may be missing."""
        owed = self.owed(revision)
        if revision > self.world.store.compact_revision:
            return [owed]
        newest = {kv.key: (deleted, kv) for deleted, kv in self.world.past.events.get(revision, [])}
        return [owed, [each for each in owed if newest[each[1].key] == each]]

    def receive(self, response: WatchResponse) -> None:
        events = list(response.events)
        self.fragments += events
        if response.fragment:
            return
        events, self.fragments = self.fragments, []
        revisions = [each.kv.mod_revision for each in events]
        assert revisions == sorted(revisions), "the events are out of order"
        assert revisions[0] >= self.next, "an event was repeated or precedes the start revision"
        assert revisions[0] > self.bookmark, "bookmarkable"
        assert response.header.revision >= revisions[-1]
        assert len(set(revisions)) <= BATCH
        for revision in range(self.next, revisions[-1] + 1):
            got = [(e.type == Event.DELETE, e.kv) for e in events if e.kv.mod_revision == revision]
            assert got in self.acceptable(revision), "reliable, atomic"
        for event in events:
            self.check_prev(event)
        self.next = revisions[-1] + 1

    def check_prev(self, event: Event) -> None:
        created = event.type == Event.PUT and event.kv.create_revision == event.kv.mod_revision
        before = None if created or not self.prev_kv else self.world.past.prev(event.kv.key, event.kv.mod_revision)
        if event.HasField("prev_kv"):
            assert event.prev_kv == before
        elif before is not None:
            assert event.kv.mod_revision - 1 < self.world.store.compact_revision, (
                "prev_kv is missing but was not compacted"
            )

    def demand_everything(self) -> None:
        assert not self.fragments
        missing = [r for r in range(self.next, self.world.store.revision + 1) if [] not in self.acceptable(r)]
        assert not missing or self.compacted


class Client:
    """One stream, its watchers by ID, and the responses that the stream has received."""

    def __init__(self, world: Guarantees) -> None:
        self.world = world
        self.sink = RecordedSink()
        self.stream = WatchStream(world.hub, self.sink)
        self.wards: dict[int, Ward] = {}

    def read(self) -> None:
        for response in self.sink.take():
            self.receive(response)

    def receive(self, response: WatchResponse) -> None:
        if response.compact_revision:
            ward = self.wards[response.watch_id]
            assert not ward.compacted and response.canceled and not response.cancel_reason
            assert response.header.revision == 0
            assert max(ward.next, ward.bookmark + 1) < response.compact_revision <= self.world.store.compact_revision
            ward.compacted = True
        elif response.events:
            self.wards[response.watch_id].receive(response)
        elif not (response.created or response.canceled):
            told = self.wards.values() if response.watch_id == -1 else [self.wards[response.watch_id]]
            for ward in told:
                assert not ward.compacted
                ward.bookmark = response.header.revision

    def settle(self) -> None:
        self.sink.reading = True
        self.sink.pending = 0
        self.stream.drained()


class Guarantees(RuleBasedStateMachine):
    patches = (
        patch.object(watcher, "HIGH_WATER", 12),
        patch.object(catch_up, "MAX_SCAN_WATCHERS", 2),
        patch.object(catch_up, "NEAR_REVISIONS", 3),
        patch.object(history_scan, "BATCH_REVISIONS", BATCH),
        patch.object(history_scan, "SLICE_REVISIONS", 2),
        patch.object(history_scan, "SLICE_CHANGES", 2),
        patch.object(incremental_delivery, "SLICE_WORK", 2),
    )

    def __init__(self) -> None:
        super().__init__()
        for each in self.patches:
            each.start()

    @initialize(
        gather=st.sampled_from([100, 1 << 20]),
        batch=st.sampled_from([80, 1 << 20]),
        reading=st.sampled_from([(True, True), (False, True), (False, False)]),
    )
    def begin(self, gather: int, batch: int, reading: tuple[bool, bool]) -> None:
        self.limits = (patch.object(hub, "MAX_QUEUED_BYTES", gather), patch.object(history_scan, "BATCH_BYTES", batch))
        for each in self.limits:
            each.start()
        self.store = Store(MemoryBackend())
        self.hub = WatchHub(self.store, fragment_limit=120)
        self.past = Past()
        self.clients = [Client(self), Client(self)]
        for client, reads in zip(self.clients, reading, strict=True):
            client.sink.reading = reads
        self.now = 0.0

    def teardown(self) -> None:
        if hasattr(self, "clients"):
            self.settle()
            for each in self.limits:
                each.stop()
        for each in self.patches:
            each.stop()

    # -- the store --------------------------------------------------------------------------------------------

    @rule(puts=st.lists(st.tuples(KEYS, st.sampled_from([b"", b"v", b"w" * 40])), min_size=1, max_size=4))
    def put(self, puts: list[tuple[bytes, bytes]]) -> None:
        for key, value in puts:
            change = self.store.put(key, value)
            self.past.record(self.store.revision, [(key, value)])
            self.hub.notify(self.store.revision, (change,))

    @rule(key=KEYS, end=st.sampled_from([b"", b"c", b"\0"]), in_slices=st.booleans())
    def delete(self, key: bytes, end: bytes, in_slices: bool) -> None:
        changes = self.store.delete_range(key, end)
        if changes:
            self.past.record(self.store.revision, [(change.key, None) for change in changes])
            self.notify(changes, in_slices)

    def notify(self, changes: Sequence[Change], in_slices: bool) -> None:
        if in_slices:
            for _ in self.hub.notify_steps(self.store.revision, changes):
                self.hub.sync_step(self.now)  # catch-up continues during the notification
        else:
            self.hub.notify(self.store.revision, changes)

    @rule(keys=st.lists(KEYS, unique=True, min_size=1), drop=KEYS, in_slices=st.booleans())
    def transact(self, keys: list[bytes], drop: bytes, in_slices: bool) -> None:
        txn = self.store.begin()
        made: list[tuple[bytes, bytes | None]] = []
        for key in keys:
            if key == drop:
                made += [(change.key, None) for change in txn.delete_range(key, b"")]
            txn.put(key, b"t")
            made.append((key, b"t"))
        changes = txn.end()
        self.past.record(self.store.revision, made)
        self.notify(changes, in_slices)

    @rule(back=st.integers(0, 6))
    def compact(self, back: int) -> None:
        try:
            compaction = self.store.compact(self.store.revision - back)
        except (Compacted, FutureRevision):
            return
        while not compaction.step():
            pass

    # -- clients ----------------------------------------------------------------------------------------------

    @rule(
        which=CLIENTS, range=RANGES, start=st.integers(-12, 3), id=st.sampled_from([0, 0, 0, 1, 5, 2**40]),
        filters=FILTERS, prev_kv=st.booleans(), progress=st.booleans(), fragment=st.booleans(),
    )  # fmt: skip
    def watch(self, which: int, range: tuple[bytes, bytes], start: int, id: int, **options: object) -> None:
        client = self.clients[which]
        client.stream.flush()
        client.read()
        current = self.store.revision
        revision = max(1, current + start) if start != 3 else 0
        client.stream.create(*range, revision, watch_id=id, **options)  # type: ignore[arg-type]
        (reply,) = client.sink.take()
        assert reply.created and reply.header.revision == current
        if id in client.wards and id:
            assert reply.canceled and reply.watch_id == -1
            return
        assert not reply.canceled and reply.watch_id not in client.wards and id in (0, reply.watch_id)
        client.wards[reply.watch_id] = Ward(self, options, range, revision or current + 1)

    @rule(which=CLIENTS, id=st.sampled_from([0, 1, 2, 5, 2**40]))
    def cancel(self, which: int, id: int) -> None:
        client = self.clients[which]
        client.stream.flush()
        client.read()
        client.stream.cancel(id)
        replies = client.sink.take()
        if client.wards.pop(id, None) is None:
            assert replies == []
        else:
            assert [(r.watch_id, r.canceled, r.header.revision) for r in replies] == [(id, True, self.store.revision)]

    @rule(which=CLIENTS, back=st.lists(st.integers(0, 8), min_size=1, max_size=4))
    def watch_everything(self, which: int, back: list[int]) -> None:
        """Create watchers without options at various start revisions. These watchers reveal most bugs."""
        client = self.clients[which]
        client.stream.flush()
        client.read()
        for each in back:
            start = max(1, self.store.revision + 1 - each)
            client.stream.create(b"\0", b"\0", start)
            (reply,) = client.sink.take()
            client.wards[reply.watch_id] = Ward(self, {"filters": (), "prev_kv": False}, (b"\0", b"\0"), start)

    @rule(which=CLIENTS)
    def ask_progress(self, which: int) -> None:
        client = self.clients[which]
        client.stream.flush()  # progress notifications may be queued after events
        before = len(client.sink.sent)
        client.stream.report_progress()
        client.stream.flush()
        answers = [r for r in client.sink.sent[before:] if not r.events]
        if not client.wards:
            assert answers == []
        assert all((r.watch_id, r.header.revision) == (-1, self.store.revision) for r in answers)

    @rule(which=CLIENTS)
    def tick(self, which: int) -> None:
        self.clients[which].stream.send_periodic_progress()

    @rule(which=CLIENTS)
    def drain(self, which: int) -> None:
        """Make a client read all pending responses. The client then either keeps reading or stalls again."""
        client = self.clients[which]
        reading = client.sink.reading
        client.settle()
        client.sink.reading = not reading

    @rule(which=CLIENTS)
    def reconnect(self, which: int) -> None:
        """Resume each watcher on a new stream. The watcher must receive exactly the remaining events."""
        old = self.clients[which]
        old.stream.flush()
        old.read()
        old.stream.close()
        client = self.clients[which] = Client(self)
        for id, ward in old.wards.items():
            if not ward.compacted:
                client.stream.create(
                    ward.key, ward.end, ward.next, watch_id=id + 1, filters=ward.filters, prev_kv=ward.prev_kv
                )
                again = Ward(self, {"filters": ward.filters, "prev_kv": ward.prev_kv}, (ward.key, ward.end), ward.next)
                client.wards[id + 1] = again

    # -- time -------------------------------------------------------------------------------------------------

    @rule(seconds=st.sampled_from([0.0, 0.01, 0.1]))
    def sync(self, seconds: float) -> None:
        self.hub.flush()
        self.now += seconds
        self.hub.sync_step(self.now)

    @rule(really=st.sampled_from([False, False, True]))
    def rest(self, really: bool) -> None:
        if really:
            self.settle()

    def settle(self) -> None:
        """Make all clients read and all watchers catch up, and then check that no event is missing."""
        self.hub.flush()
        for _ in range(10_000):  # 85 watchers at two watchers per pass can take more than 1,000 passes
            for client in self.clients:
                client.settle()
            delay = self.hub.sync_step(self.now)
            if delay is None and not any(client.stream.full for client in self.clients):
                break
            self.now += delay or 0.0
        else:
            raise AssertionError("the watchers did not catch up")
        for client in self.clients:
            client.read()
            for ward in client.wards.values():
                ward.demand_everything()

    @invariant()
    def whole(self) -> None:
        if hasattr(self, "clients"):
            self.hub.check()
            for client in self.clients:
                client.read()


Guarantees.TestCase.settings = settings(max_examples=examples(200), stateful_step_count=60, deadline=None)
TestGuarantees = Guarantees.TestCase


def test_no_event_is_repeated_when_a_watcher_reads_a_partly_compacted_revision() -> None:
    """The revision's first change has been compacted, and the next change must arrive exactly once."""
    run = Guarantees()
    run.begin(gather=100, batch=80, reading=(True, True))
    run.put(puts=[(b"a", b"")])
    run.transact(keys=[b"a", b"b"], drop=b"a", in_slices=False)
    run.compact(back=0)
    run.watch_everything(back=[0, 0, 0], which=0)
    run.put(puts=[(b"a", b"")] * 4)
    run.watch_everything(back=[4, 5, 6], which=0)
    run.teardown()
