"""Microbenchmarks of the codec, the store, the watch hub and HTTP/2.

`make micro` measures them, and `make test` runs each benchmark once.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

import pytest
from hpack import Encoder

from pyetcd.pb import kv_pb2
from pyetcd.state.mvcc import key_value_codec
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.range_types import Query
from pyetcd.state.mvcc.store import Store
from pyetcd.state.watch.hub import WatchHub
from pyetcd.state.watch.stream import WatchStream
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.http2.grpc_method import Kind, Metadata, Method
from tests.state.mvcc.encoding import encode_kv

Benchmark = Callable[..., Any]  # the fixture of pytest-benchmark
KEYS = 50_000
VALUE = b"v" * 256


def name(i: int) -> bytes:
    return b"/registry/pods/default/%08d" % i


@pytest.fixture(scope="module")
def store() -> Store:
    """A store with KEYS values of 256 bytes. Tests may overwrite keys, but must not add keys."""
    filled = Store(MemoryBackend())
    filled.load()
    for i in range(KEYS):
        filled.put(name(i), VALUE)
    return filled


def test_benchmark_encoding_a_key_value(benchmark: Benchmark) -> None:
    body = benchmark(encode_kv, name(1), 5, 900_000, 12, VALUE, 7)
    kv = kv_pb2.KeyValue.FromString(body)
    assert (kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.lease) == (name(1), 5, 900_000, 12, 7)


def test_benchmark_put_on_an_existing_key(benchmark: Benchmark, store: Store) -> None:
    numbers = itertools.cycle(range(KEYS))
    change = benchmark(lambda: store.put(name(next(numbers)), VALUE))
    assert key_value_codec.mod_of(change.kv) == store.revision


def test_benchmark_reading_one_key_from_the_store(benchmark: Benchmark, store: Store) -> None:
    assert benchmark(lambda: store.range(Query(name(777))).returned) == 1


def test_benchmark_reading_and_serializing_1000_keys(benchmark: Benchmark, store: Store) -> None:
    query = Query(name(2000), name(3000))
    assert len(benchmark(lambda: store.range(query).kvs.join())) > 1000 * 256


def test_benchmark_reading_the_first_500_keys_of_a_range_with_the_total_count(
    benchmark: Benchmark, store: Store
) -> None:
    found = benchmark(lambda: store.range(Query(name(0), name(KEYS), limit=500)))
    assert (found.returned, found.count, found.more) == (500, KEYS, True)


class Sink:
    """A sink that counts messages and never applies backpressure."""

    pending = 0
    backlogged = False

    def __init__(self) -> None:
        self.bodies = 0

    def send(self, body: bytes) -> None:
        self.bodies += 1

    def send_many(self, bodies: list[bytes]) -> None:
        self.bodies += len(bodies)

    def send_pieces(self, pieces: list[bytes]) -> None:
        self.bodies += 1

    def abandon(self, code: int, text: str) -> None:
        """This stream never fails."""


def test_benchmark_sending_one_event_to_1000_watchers_on_ten_streams(benchmark: Benchmark, store: Store) -> None:
    hub = WatchHub(store)
    sink = Sink()
    for _ in range(10):
        stream = WatchStream(hub, sink)
        for _ in range(100):
            stream.create(name(5))

    def one_change() -> int:
        change = store.put(name(5), VALUE)
        before = sink.bodies
        hub.notify(store.revision, [change])
        hub.flush()
        return sink.bodies - before

    assert benchmark(one_change) == 1000


REPLY = b"\x0a\x10" + b"r" * 300


class Echo:
    """A router with one method, which immediately returns a constant response."""

    def __init__(self) -> None:
        path = b"/etcdserverpb.KV/Range"
        self.methods = {path: Method(path, Kind.UNARY, lambda call, message: self.answer(call, message))}

    def answer(self, call: Call, message: bytes) -> None:
        call.reply(REPLY)

    def admit(self, metadata: Metadata, method: Method) -> None:
        return None

    def variant(self, metadata: Metadata, method: Method) -> Method:
        return method


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes((kind, flags)) + stream.to_bytes(4, "big") + payload


class Client:
    """Encodes requests as a Go client does, with the same header block and one DATA frame for each request."""

    CALLS = 100

    def __init__(self) -> None:
        self.encoder = Encoder()
        self.fields = [
            (":method", "POST"), (":scheme", "http"), (":path", "/etcdserverpb.KV/Range"), (":authority", "127.0.0.1"),
            ("content-type", "application/grpc"), ("user-agent", "grpc-go/1.82.1"), ("te", "trailers"),
        ]  # fmt: skip
        self.stream = 1
        message = b"\x0a\x03foo"
        self.body = b"\0" + len(message).to_bytes(4, "big") + message

    def greeting(self) -> bytes:
        window = frame(8, 0, 0, (2**31 - 1 - 65535).to_bytes(4, "big"))
        return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + window

    def calls(self) -> bytes:
        pieces = []
        for _ in range(self.CALLS):
            block = self.encoder.encode(self.fields)
            pieces += [frame(1, 4, self.stream, block), frame(0, 1, self.stream, self.body)]
            self.stream += 2
        return b"".join(pieces)


def test_benchmark_handling_100_unary_calls_from_one_socket_read(benchmark: Benchmark) -> None:
    client = Client()
    connection = Connection(Echo(), now=0.0)
    connection.receive(client.greeting() + client.calls(), 0.0)
    connection.take_output()

    def prepared() -> tuple[tuple[bytes], dict[str, Any]]:
        return (client.calls(),), {}

    def exchange(calls: bytes) -> int:
        connection.receive(calls, 1.0)
        output = connection.take_output()
        return len(output) if isinstance(output, bytes) else sum(map(len, output))

    # This client sends no window updates, so all rounds together must fit in its connection window.
    sent = benchmark.pedantic(exchange, setup=prepared, rounds=1000)  # type: ignore[attr-defined]
    assert sent > client.CALLS * len(REPLY)
