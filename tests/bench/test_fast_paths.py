"""Benchmarks of each fast path in the core, compared with the plain implementation, which must give the same result.

`make micro` prints both times. The comment at each fast path states the times that justify it.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyetcd.consensus.raft.wal_records import Entry, encode_entry
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb import varint, varint_overflow
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc import key_value_codec
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.history import History
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.range import range_at, range_steps
from pyetcd.state.mvcc.range_sorting import sort_steps
from pyetcd.state.mvcc.range_types import ORDER_ASCEND, TARGET_CREATE, Query
from pyetcd.state.mvcc.rebuild_index import to_packed_revisions
from pyetcd.state.mvcc.revision import from_key, main_key
from pyetcd.state.mvcc.sorted_keys import SortedKeys
from pyetcd.state.mvcc.store import Store
from pyetcd.state.watch.hub import WatchHub
from pyetcd.state.watch.responses import SharedEvent
from pyetcd.state.watch.stream import WatchStream
from pyetcd.storage.bbolt_size_estimate import LEAF_BYTES, leaf_bytes
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal_codec import RecordDecoder, RecordEncoder, RecordType, WalRecord
from pyetcd.storage.wal_segment_reader import Bytes, read_segment
from pyetcd.storage.wal_segment_writer import SEGMENT_SIZE
from tests.state.mvcc.encoding import encode_kv

Implementation = Callable[[], object]
KEY = b"/registry/pods/default/00000001"
KEYS = [b"/registry/pods/%08d" % n for n in range(2000)]
VALUE = b"v" * 256


def filled_store() -> Store:
    store = Store(MemoryBackend())
    for key in KEYS:
        store.put(key, VALUE)
    return store


def encode_varint() -> tuple[Implementation, Implementation]:
    numbers = (300, 900_000)

    def byte_by_byte(number: int) -> bytes:
        out = bytearray()
        while number > 0x7F:
            out.append(number & 0x7F | 0x80)
            number >>= 7
        out.append(number)
        return bytes(out)

    return lambda: [varint.varint(n) for n in numbers], lambda: [byte_by_byte(n) for n in numbers]


def encode_next_key_version() -> tuple[Implementation, Implementation]:
    framed = key_value_codec.frame(encode_kv(KEY, 5, 900_000, 12, VALUE))

    def plain() -> bytes:
        kv = key_value_codec.decode(framed)
        return encode_kv(kv.key, kv.create_revision, 900_001, kv.version + 1, VALUE)

    return lambda: key_value_codec.encode_next_version(framed, len(KEY), 900_001, VALUE, 0), plain


def encode_first_key_version() -> tuple[Implementation, Implementation]:
    return (
        lambda: key_value_codec.encode_first_version(KEY, 900_000, VALUE, 0),
        lambda: encode_kv(KEY, 900_000, 900_000, 1, VALUE),
    )


def encode_2000_tombstones() -> tuple[Implementation, Implementation]:
    return lambda: key_value_codec.encode_tombstones(KEYS), lambda: [
        key_value_codec.encode_tombstone(key) for key in KEYS
    ]


def range_by_general_path(store: Store, q: Query) -> bytes:
    """Run a query through the general range path instead of the fast path."""
    q.plain = False
    result = next(result for result in range_steps(store, q, store.revision) if result is not None)
    return result.kvs.join()


def range_one_key() -> tuple[Implementation, Implementation]:
    store = filled_store()
    q = Query(KEYS[777])
    return lambda: range_at(store, q, store.revision).kvs.join(), lambda: range_by_general_path(store, Query(KEYS[777]))


def range_1000_keys() -> tuple[Implementation, Implementation]:
    store = filled_store()
    bounds = KEYS[500], KEYS[1500]
    q = Query(*bounds)
    return lambda: range_at(store, q, store.revision).kvs.join(), lambda: range_by_general_path(store, Query(*bounds))


def find_oldest_of_2000_keys() -> tuple[Implementation, Implementation]:
    entries = filled_store().range(Query(b"/", b"\0")).kvs.entries()

    def oldest(limit: int) -> bytes:
        steps = sort_steps(Query(b"/", b"\0", limit, order=ORDER_ASCEND, target=TARGET_CREATE), entries)
        while True:
            try:
                next(steps)
            except StopIteration as done:
                return bytes(done.value[0])

    return lambda: oldest(1), lambda: oldest(2)


def delete_2000_keys() -> tuple[Implementation, Implementation]:
    store = filled_store()

    def batched() -> int:
        for key in KEYS:
            store.put(key, b"")
        return len(store.delete_range(b"/", b"\0"))

    def one_by_one() -> int:
        for key in KEYS:
            store.put(key, b"")
        return sum(len(store.delete_range(key, b"")) for key in KEYS)

    return batched, one_by_one


def index_2000_deleted_keys() -> tuple[Implementation, Implementation]:
    def batched() -> list[bytes]:
        keys = SortedKeys()
        keys.add_all(KEYS)
        return list(keys)

    def one_by_one() -> list[bytes]:
        keys = SortedKeys()
        for key in KEYS:
            keys.add(key)
        return list(keys)

    return batched, one_by_one


def add_2000_tombstones_to_history() -> tuple[Implementation, Implementation]:
    live, tombstones = range(0, 4000, 2), range(1, 4001, 2)

    def batched() -> dict[bytes, Any]:
        history = History()
        history.add_tombstones(KEYS, live, tombstones)
        return dict(history.revs.items())

    def one_by_one() -> dict[bytes, Any]:
        history = History()
        for key, rev, tombstone in zip(KEYS, live, tombstones, strict=True):
            history.supersede(key, rev)
            history.supersede(key, tombstone)
        return dict(history.revs.items())

    return batched, one_by_one


def decode_2000_revisions() -> tuple[Implementation, Implementation]:
    raws = [main_key(n) for n in range(2000)]
    return lambda: to_packed_revisions(raws), lambda: [from_key(raw) for raw in raws]


def encode_50_wal_entries() -> tuple[Implementation, Implementation]:
    entries = [Entry(3, 100_000 + n, 0, VALUE) for n in range(50)]

    def fast() -> bytes:
        pieces: list[bytes] = []
        RecordEncoder().entries(entries, pieces)
        return b"".join(pieces)

    def plain() -> bytes:
        encoder = RecordEncoder()
        return b"".join([encoder.record(RecordType.ENTRY, encode_entry(entry)) for entry in entries])

    return fast, plain


def read_bytes(path: str) -> bytes:
    return Path(path).read_bytes()


class PlainDecoder(RecordDecoder):
    def _decode_fast(self, data: object, offset: int) -> None:
        return None


def decode_50_wal_entries() -> tuple[Implementation, Implementation]:
    encoder = RecordEncoder()
    pieces = [encoder.record(RecordType.CRC)]
    encoder.entries([Entry(3, 100_000 + n, 0, VALUE) for n in range(50)], pieces)
    data = b"".join(pieces)

    def read(decoder: RecordDecoder) -> list[WalRecord]:
        return list(iter(decoder.next, None))

    return lambda: read(RecordDecoder(data)), lambda: read(PlainDecoder(data))


def look_up_bbolt_page_share() -> tuple[Implementation, Implementation]:
    return lambda: LEAF_BYTES[300], lambda: leaf_bytes(300)


def check_small_request_for_overflow() -> tuple[Implementation, Implementation]:
    request = rpc.TxnRequest(
        compare=[rpc.Compare(key=KEY, mod_revision=900_000, target=rpc.Compare.MOD)],
        success=[rpc.RequestOp(request_put=rpc.PutRequest(key=KEY, value=VALUE))],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=KEY))],
    ).SerializeToString()
    return (
        lambda: varint_overflow.overflows(request, rpc.TxnRequest),
        lambda: varint_overflow._search(request, rpc.TxnRequest, len(request)),
    )


def notify_1000_watchers() -> tuple[Implementation, Implementation]:
    class Sink:
        pending = 0
        backlogged = False
        sent = 0

        def send(self, body: bytes) -> None: ...

        def send_pieces(self, pieces: list[bytes]) -> None: ...

        def send_many(self, bodies: list[bytes]) -> None:
            self.sent += len(bodies)

        def abandon(self, code: int, text: str) -> None: ...

    store = Store(MemoryBackend())
    hub, sink = WatchHub(store), Sink()
    for _ in range(10):
        stream = WatchStream(hub, sink)
        for _ in range(100):
            stream.create(KEY)
    change = store.put(KEY, VALUE)

    def fast() -> int:
        hub.notify(store.revision, (change,))
        return hub.flush()

    def plain() -> int:
        hub._queue_for_each(
            list(hub.synced.keys[KEY]), store.revision, hub.header(store.revision), (SharedEvent(change),)
        )
        return hub.flush()

    return fast, plain


def renew_lease() -> tuple[Implementation, Implementation]:
    lessor = Lessor(MemoryBackend())
    lessor.promote(0.0, 0.0)
    for id in range(1, 1001):
        lessor.grant(id, 60, 0.0)
    first, second = lessor._leases[7], lessor._leases[8]

    def fast() -> tuple[int | None, float]:
        return lessor.renew_if_running(7, 30.0), first.deadline

    def plain() -> tuple[int | None, float]:
        ttl = lessor.renew(8, 30.0)
        lessor._expiries.schedule(8, second.deadline)
        return ttl, second.deadline

    return fast, plain


FAST_PATHS = [
    encode_varint,
    encode_next_key_version,
    encode_first_key_version,
    encode_2000_tombstones,
    range_one_key,
    range_1000_keys,
    find_oldest_of_2000_keys,
    delete_2000_keys,
    index_2000_deleted_keys,
    add_2000_tombstones_to_history,
    decode_2000_revisions,
    encode_50_wal_entries,
    decode_50_wal_entries,
    look_up_bbolt_page_share,
    check_small_request_for_overflow,
    notify_1000_watchers,
    renew_lease,
]


@pytest.mark.parametrize("variant", [0, 1], ids=["fast", "plain"])
@pytest.mark.parametrize("fast_path", FAST_PATHS, ids=lambda each: each.__name__)
def test_benchmark_each_optimized_function_against_its_unoptimized_equivalent(
    benchmark: Any, fast_path: Callable[[], tuple[Implementation, Implementation]], variant: int
) -> None:
    benchmark.group = fast_path.__name__
    implementations = fast_path()
    result = implementations[0]()
    assert result is not None and result == implementations[1]()
    benchmark(implementations[variant])


@pytest.fixture
def rocks(tmp_path: Path) -> Iterator[RocksBackend]:
    backend = RocksBackend(str(tmp_path))
    backend.put_all(Bucket.KEY, KEYS, [VALUE] * len(KEYS))
    backend.commit()
    yield backend
    backend.abandon()


@pytest.mark.parametrize("held", [VALUE, None], ids=["fast", "plain"])
def test_benchmark_deleting_2000_rows_when_the_old_values_are_known_or_unknown(
    benchmark: Any, rocks: RocksBackend, held: bytes | None
) -> None:
    benchmark.group = "delete_2000_rows_with_known_values"

    def delete() -> None:
        if held is None:
            for key in KEYS:
                rocks.delete(Bucket.KEY, key)
        else:
            rocks.delete_revisions(dict.fromkeys(KEYS, len(held)))
        rocks._pending.clear()

    benchmark(delete)


@pytest.mark.parametrize("read", [read_segment, read_bytes], ids=["fast", "plain"])
def test_benchmark_reading_a_preallocated_wal_segment(
    benchmark: Any, tmp_path: Path, read: Callable[[str], Bytes]
) -> None:
    benchmark.group = "read_preallocated_wal_segment"
    path = tmp_path / "segment"
    path.write_bytes(VALUE * 12_000)
    os.truncate(path, SEGMENT_SIZE)
    assert read(str(path))[:] == path.read_bytes()
    benchmark(read, str(path))
