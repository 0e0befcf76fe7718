"""A store on RocksDB whose values do not fit in its cache."""

import itertools
import random
import tracemalloc
from contextlib import contextmanager
from functools import partial

import pytest

from pyetcd.api.rpc import range_stream
from pyetcd.errors import DamagedState
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.mirror_pb2 import MirrorRequest
from pyetcd.state.apply.result import SlicedWork
from pyetcd.state.mvcc import Bucket, Query, Store, key_tree, value_loader, watch_history
from pyetcd.state.mvcc.key_value_codec import value_of
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.revision import to_key
from pyetcd.state.mvcc.value_cache import ValueCache
from pyetcd.state.watch.hub import WatchHub
from pyetcd.state.watch.stream import WatchStream
from pyetcd.storage.rocksdb_backend import RocksBackend
from tests.simulation.machine import load_machine
from tests.state.mvcc.helpers import run_compaction
from tests.state.watch.recorded_sink import RecordedSink

KEYS = [b"k%04d" % number for number in range(1200)]
VALUES = [key * 1000 for key in KEYS]
ALL, RANGE = Query(b"k", b"l"), {"key": b"k", "range_end": b"l"}
LIMIT = 500_000


@pytest.fixture
def backend(tmp_path):
    backend = RocksBackend(str(tmp_path / "db"))
    store = Store(backend)
    for key, value in zip(KEYS, VALUES, strict=True):
        store.put(key, value)
    backend.commit()
    yield backend
    backend.abandon()


@pytest.fixture
def machine(backend):
    return load_machine(backend, cache_bytes=LIMIT)


@pytest.fixture
def store(machine):
    return machine.store


@pytest.fixture
def without_read_ahead(monkeypatch):
    monkeypatch.setattr(value_loader, "READ_AHEAD_BYTES", 0)


def last(steps):
    return list(steps)[-1]


def apply(machine, field, request):
    result = machine.apply(field, request, 0.0)
    return last(result.steps) if isinstance(result, SlicedWork) else result


@contextmanager
def bounded_memory():
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < sum(map(len, VALUES)) // 2
    finally:
        tracemalloc.stop()


def lose(store, key):
    store.backend.delete(Bucket.KEY, to_key(store.live.revision_of(key)))


def test_requests_that_return_no_value_read_no_value(machine, store):
    for options in ({"count_only": True}, {"keys_only": True}, {"keys_only": True, "order": 2, "target": 3}):
        assert last(store.range_steps(Query(b"k", b"l", **options))).count == len(KEYS)
    compares = [{"target": "MOD", "result": "GREATER", **keys} for keys in (RANGE, {"key": KEYS[-1]})]
    put = {"key": KEYS[-1], "ignore_lease": True}
    assert apply(machine, "txn", rpc.TxnRequest(compare=compares, success=[{"request_put": put}])).changes
    apply(machine, "put", rpc.PutRequest(key=KEYS[-2]))
    apply(machine, "delete_range", rpc.DeleteRangeRequest(**RANGE))
    assert store.values.misses == store.values.tree_bytes == 0


def test_frequently_read_values_survive_lists_writes_and_other_gets(store):
    hot = KEYS[600:610]
    for key in hot * 2:
        store.get(key)
    for at in range(100, 600, 20):
        last(store.range_steps(ALL if at < 160 else Query(KEYS[at], b"l", limit=50)))
        for key in KEYS[at : at + 20]:
            store.get(key)
            store.put(b"new" + key, VALUES[0])
        misses = store.values.misses
        assert [value_of(store.get(key)) for key in hot] == VALUES[600:610]
        assert store.values.misses == misses
    store.check()


def test_small_list_that_is_repeated_enters_a_full_cache(store):
    for _ in range(5):
        last(store.range_steps(Query(KEYS[600], b"l", limit=20)))
    assert (store.values.misses, store.values.hits) == (40, 60)


def test_recent_changes_and_their_previous_values_need_no_database_read(store):
    start = store.revision + 1
    for key in KEYS[:3] * 2:
        store.put(key, b"new" * 2000)
    store.delete_range(KEYS[4], b"")
    assert [bool(changes[0].prev) for _, changes in store.changes(start, start + 7, 10)] == [True] * 7
    assert store.values.misses == 0


def test_unsent_responses_survive_a_compaction_without_delaying_it(machine, store, without_read_ahead):
    store.put(KEYS[-1], VALUES[-1])  # This row is not committed yet.
    listed = last(store.range_steps(ALL))
    read = last(machine.read_txn(rpc.TxnRequest(success=[{"request_range": RANGE}])))
    deleted = apply(machine, "delete_range", rpc.DeleteRangeRequest(**RANGE, prev_kv=True))
    store.compact(store.revision)
    run_compaction(store)
    store.backend.commit()
    store.backend.compact_files()
    body = b"".join(read.pieces)
    assert len(body) == read.size
    for kvs in (
        rpc.RangeResponse.FromString(listed.kvs.join()).kvs,
        rpc.TxnResponse.FromString(body).responses[0].response_range.kvs,
        rpc.DeleteRangeResponse.FromString(b"".join(deleted.pieces)).prev_kvs,
    ):
        assert [each.value for each in kvs] == VALUES


def test_unsent_response_keeps_a_replaced_database_until_it_is_dropped(store, tmp_path, without_read_ahead):
    listed, removed = last(store.range_steps(ALL)), []
    store.values.pin_rows(store.backend)
    store.backend.swap_database(RocksBackend(str(tmp_path / "new"))).retire(lambda: removed.append(True))
    store.replace_contents(Store(store.backend))
    assert list(map(value_of, listed.kvs.entries())) == VALUES and not removed
    del listed
    assert removed


def test_unsent_responses_share_one_allowance_and_release_it(store, monkeypatch):
    monkeypatch.setattr(value_loader, "READ_AHEAD_BYTES", LIMIT)
    tracemalloc.start()
    try:
        results = [last(store.range_steps(ALL)) for _ in range(3)]
        assert sum(map(len, results[0].kvs.pieces())) == results[0].kvs.size
        assert tracemalloc.get_traced_memory()[1] < 4 * LIMIT
    finally:
        tracemalloc.stop()
    del results
    assert store.values.response_bytes == 0


def test_snapshot_that_is_loaded_next_to_a_store_shares_its_limit(store):
    store.delete_range(KEYS[0], KEYS[30])
    other = Store(store.backend, store.values.for_snapshot())
    other.load()
    assert store.values.size + other.values.size <= LIMIT
    store.replace_contents(other)
    store.check()


@pytest.mark.parametrize("begin", [lambda store: store.range_steps(ALL), lambda store: store.stream(ALL).next_steps(0)])
def test_list_reads_few_values_per_step_if_the_disk_is_slow(store, begin, monkeypatch):
    monkeypatch.setattr(value_loader, "RESPONSE_BYTES", value_loader.READ_AHEAD_BYTES)
    store.values.budget.now = lambda: store.values.misses * 0.005
    counts = [0, *(store.values.misses for _ in begin(store))]
    assert counts[-1] > 1000 and max(b - a for a, b in itertools.pairwise(counts)) <= 4


@pytest.mark.parametrize("revision", [0, len(KEYS)])
def test_transaction_with_many_large_ranges_reads_no_value_in_its_first_step(machine, store, revision):
    store.delete_range(KEYS[0], KEYS[600])
    request = rpc.TxnRequest(success=[{"request_range": {**RANGE, "revision": revision}}] * 100)
    assert next(machine.read_txn(request)) is None
    assert store.values.misses == 0


def test_missing_row_is_reported_as_corruption_before_a_response_begins(machine, store):
    lose(store, KEYS[700])
    for read in (
        lambda: store.get(KEYS[700]),
        lambda: last(store.range_steps(ALL)),
        lambda: store.stream(ALL).next(0),
        lambda: apply(machine, "txn", rpc.TxnRequest(compare=[{"target": "VALUE", "key": KEYS[700]}])),
        lambda: apply(machine, "put", rpc.PutRequest(key=KEYS[700], ignore_value=True)),
    ):
        with pytest.raises(DamagedState):
            read()


def test_unreadable_previous_value_cancels_only_the_watchers_that_need_it(store):
    hub, sink = WatchHub(store), RecordedSink()
    stream = WatchStream(hub, sink)
    stream.create(b"k", b"l", prev_kv=True)
    stream.create(b"k", b"l")
    sink.take()
    lose(store, KEYS[701])
    for key in KEYS[700:702]:
        change = store.put(key, b"new")
        hub.notify(store.revision, [change])
    hub.flush()
    found = [(each.watch_id, each.canceled, [event.prev_kv.value for event in each.events]) for each in sink.take()]
    assert found == [(0, False, [VALUES[700]]), (1, False, [b""]), (0, True, []), (1, False, [b""])]


def test_list_of_deleted_keys_holds_few_values_and_survives_a_compaction(backend, without_read_ahead):
    store = load_machine(backend).store
    store.delete_range(b"k", b"l")
    store.values = ValueCache(LIMIT)  # This cache has never made a reference.
    with bounded_memory():
        steps = store.range_steps(Query(b"k", b"l", revision=store.revision - 1))
        next(steps)
        store.compact(store.revision)
        listed = last(steps)
    run_compaction(store)
    assert list(map(value_of, listed.kvs.entries())) == VALUES


def test_write_transaction_that_lists_deleted_keys_holds_few_values(machine, store, without_read_ahead):
    store.delete_range(b"k", b"l")
    operations = [{"request_range": {**RANGE, "revision": store.revision - 1}}, {"request_put": {"key": b"z"}}]
    with bounded_memory():
        result = apply(machine, "txn", rpc.TxnRequest(success=operations))
    kvs = rpc.TxnResponse.FromString(b"".join(result.pieces)).responses[0].response_range.kvs
    assert [each.value for each in kvs] == VALUES


def test_sort_by_value_holds_few_values(store, without_read_ahead):
    with bounded_memory():
        listed = last(store.range_steps(Query(b"k", b"l", order=2, target=4)))
    assert list(map(value_of, listed.kvs.entries())) == VALUES[::-1]


def test_order_of_similar_and_equal_values_does_not_depend_on_the_cache():
    choose, stores = random.Random(1), [Store(MemoryBackend()), Store(MemoryBackend(), ValueCache(0))]
    for key in KEYS[:500]:
        value = b"".join(choose.choices([b"\0", b"\xff", b"a" * 31, b"a" * 32, b"b" * 70], k=choose.randrange(7)))
        for store in stores:
            store.put(key, value)
    for order, limit in itertools.product((0, 1, 2), (0, 1)):
        cached, uncached = (store.range(Query(b"k", b"l", limit, order=order, target=4)).kvs for store in stores)
        assert uncached.entries() == cached.entries()


@pytest.mark.parametrize("kind", ["read_only", "compare", "request_range", "request_put", "request_delete_range"])
def test_transaction_on_many_large_keys_holds_few_values_and_reads_them_in_steps(
    machine, store, without_read_ahead, kind
):
    keys, value = KEYS[-50:], b"v" * 120_000
    for key in keys:
        store.put(key, value)
    if kind == "compare":
        request = rpc.TxnRequest(compare=[{"target": "VALUE", "key": key, "value": value} for key in keys])
    elif kind in ("read_only", "request_range"):
        request = rpc.TxnRequest(success=[{"request_range": {"key": key}} for key in keys])
    else:
        request = rpc.TxnRequest(success=[{kind: {"key": key, "prev_kv": True}} for key in keys])
    with bounded_memory():
        steps = machine.read_txn(request) if kind == "read_only" else machine.apply("txn", request, 0.0).steps
        *pauses, result = steps
    body = result.body + b"".join(result.pieces)
    assert len(pauses) >= len(keys) // 2
    assert rpc.TxnResponse.FromString(body).succeeded and body.count(value) == len(request.success)


@pytest.mark.all
@pytest.mark.parametrize("fragment", [False, True])
@pytest.mark.parametrize("resumes", [False, True])
def test_watched_deletion_holds_few_values_and_survives_a_compaction(
    store, without_read_ahead, monkeypatch, resumes, fragment
):
    monkeypatch.setattr(watch_history, "PART_BYTES", 100_000)
    hub, sink, unsent = WatchHub(store), RecordedSink(), []
    sink.send_lazily = lambda *message: unsent.append(message)
    watch = partial(WatchStream(hub, sink).create, b"k", b"l", prev_kv=True, fragment=fragment)
    store.put(KEYS[700], b"small")
    if not resumes:
        watch()
    changes = store.delete_range(b"k", b"l")
    with bounded_memory():
        list(hub.notify_steps(store.revision, changes))
        if resumes:
            watch(store.revision)
        while hub.sync_step(0.0) is not None:
            pass
    store.compact(store.revision)
    run_compaction(store)
    for message in unsent:
        RecordedSink.send_lazily(sink, *message)
    assert len(unsent) == (3 if fragment else 1)
    values = [event.prev_kv.value for response in sink.take() for event in response.events]
    assert values == [*VALUES[:700], b"small", *VALUES[701:]]


@pytest.mark.parametrize("deleted", [False, True])
def test_large_chunk_of_a_range_stream_holds_few_values(store, without_read_ahead, deleted):
    cursor, call = store.stream(ALL), RecordedSink(rpc.RangeStreamResponse)
    if deleted:
        store.delete_range(b"k", b"l")
    with bounded_memory():
        chunk = last(cursor.next_steps(len(KEYS)))
    range_stream.send(call, b"", chunk.kvs, b"")
    assert [each.value for each in call.take()[0].range_response.kvs] == VALUES


@pytest.mark.parametrize("cache_bytes", [0, 10_000_000])
@pytest.mark.parametrize("kind", ["delete_range", "lease_revoke", "mirror", "list", "gets"])
def test_request_on_few_large_values_runs_in_steps_whether_or_not_they_are_cached(kind, cache_bytes):
    machine, keys = load_machine(MemoryBackend(), cache_bytes=cache_bytes), KEYS[:5]
    apply(machine, "lease_grant", rpc.LeaseGrantRequest(ID=1, TTL=60))
    for key in keys:
        apply(machine, "put", rpc.PutRequest(key=key, value=bytes(1_000_000), lease=1))
    deletions = [{"type": "DELETE", "kv": {"key": key}} for key in keys]
    field, request = {
        "delete_range": (kind, rpc.DeleteRangeRequest(**RANGE)),
        "lease_revoke": (kind, rpc.LeaseRevokeRequest(ID=1)),
        "mirror": (kind, MirrorRequest(revision=machine.store.revision + 1, events=deletions)),
        "list": ("txn", rpc.TxnRequest(success=[{"request_range": RANGE}])),
        "gets": ("txn", rpc.TxnRequest(success=[{"request_range": {"key": key}} for key in keys])),
    }[kind]
    work = machine.apply(field, request, 0.0)
    assert isinstance(work, SlicedWork)
    assert len(last(work.steps).changes) == (0 if field == "txn" else len(keys))
    machine.store.check()


def test_small_write_in_steps_frees_only_the_leaves_that_it_replaced(backend, monkeypatch):
    monkeypatch.setattr(key_tree, "INITIAL_LEAF_KEYS", 4)
    machine = load_machine(backend)
    operations = [{"request_range": {**RANGE, "revision": 2}}, {"request_put": {"key": KEYS[0]}}]
    work = machine.apply("txn", rpc.TxnRequest(success=operations), 0.0)
    last(work.steps)
    assert len(list(itertools.chain(*work.cleanup))) <= 3
    machine.store.check()


def test_repeated_list_at_an_old_revision_evicts_nothing_from_a_nearly_full_cache(backend, without_read_ahead):
    store = load_machine(backend, cache_bytes=(sum(load_machine(backend).store.live.sizes) + 1000) * 8 // 7).store
    old = store.revision
    for key, value in zip(KEYS[:100], VALUES, strict=False):
        store.put(key, value)
    cached = store.values.tree_bytes
    for _ in range(2):
        b"".join(last(store.range_steps(Query(b"k", KEYS[100], revision=old))).kvs.pieces())
    assert store.values.tree_bytes == cached and [value_of(store.get(key)) for key in KEYS] == VALUES


def test_results_do_not_depend_on_the_overflow_hint(store):
    store.values.has_overflowed = False
    assert value_of(store.get(KEYS[-1])) == VALUES[-1]
    for query in (ALL, Query(b"k", b"l", order=1, target=4)):
        assert list(map(value_of, last(store.range_steps(query)).kvs.entries())) == VALUES
    assert list(map(value_of, store.stream(ALL).next(0)[0])) == VALUES


def test_list_reads_each_value_once_while_other_responses_are_stalled(store):
    stalled = [last(store.range_steps(ALL)) for _ in range(5)]
    misses = store.values.misses
    kvs = last(store.range_steps(Query(KEYS[200], b"l"))).kvs
    assert sum(map(len, kvs.pieces())) == kvs.size and stalled
    assert store.values.misses - misses <= 1000
