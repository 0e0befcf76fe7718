"""Benchmarks of the fast path for each common request, compared with the general path.

`make micro` prints both times. put_fast_path.py, compare_and_put.py and KVService.range state the times that justify
each fast path.
"""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.api.rpc.kv import KVService
from pyetcd.api.rpc.request_validation import check_put, check_txn
from pyetcd.member.compactor import Compactor
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.nesting_limit import parse_txn
from pyetcd.pb.varint import varint
from pyetcd.pb.varint_overflow import overflows
from pyetcd.state.apply import compare_and_put, put_fast_path, txn
from pyetcd.state.apply.kv import KVApplier
from pyetcd.state.apply.requests import Put, Txn
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store
from pyetcd.transport.http2.grpc_method import Metadata
from tests.member.stepped import World

KEY = b"/registry/pods/default/00000001"
VALUE = b"v" * 256
FIRST = 100_000  # every revision from here on has the same length


def applier() -> KVApplier:
    store, backend = Store(MemoryBackend()), MemoryBackend()
    store.revision = FIRST
    store.put(KEY, VALUE)
    return KVApplier(store, Lessor(backend))


def decoded_put(body: bytes) -> Put:
    r = rpc.PutRequest.FromString(body)
    assert not overflows(body, rpc.PutRequest)
    check_put(r)
    return r


def decoded_txn(body: bytes) -> Txn:
    r = parse_txn(rpc.TxnRequest, body)
    assert not overflows(body, rpc.TxnRequest)
    check_txn(r, 128)
    assert not txn.is_read_only(r)
    return r


@pytest.mark.parametrize("read", [put_fast_path.parse, decoded_put], ids=["fast", "plain"])
def test_benchmark_put_request(benchmark: Any, read: Any) -> None:
    benchmark.group = "put"
    writes, body = applier(), rpc.PutRequest(key=KEY, value=VALUE).SerializeToString()
    benchmark(lambda: writes.put(read(body)))
    assert writes.store.revision > FIRST


@pytest.mark.parametrize("read", [compare_and_put.parse, decoded_txn], ids=["fast", "plain"])
def test_benchmark_the_time_to_apply_a_compare_and_put_transaction(benchmark: Any, read: Any) -> None:
    benchmark.group = "compare_and_put"
    writes = applier()
    body = rpc.TxnRequest(
        compare=[rpc.Compare(key=KEY, target="MOD", mod_revision=FIRST)],
        success=[rpc.RequestOp(request_put=rpc.PutRequest(key=KEY, value=VALUE))],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=KEY))],
    ).SerializeToString()
    head, tail = body.split(varint(FIRST))

    def update() -> None:
        current = head + varint(writes.store.revision) + tail
        assert txn.write(writes, read(current)).changes

    benchmark(update)


class Call:
    """A fake call that discards its response."""

    open, backlogged, observed = True, False, None
    metadata = Metadata(b"", b"", ())

    def reply(self, body: bytes) -> None:
        assert body


@pytest.mark.parametrize("way", ["range", "range_general"], ids=["fast", "plain"])
def test_benchmark_single_key_range_request(benchmark: Any, way: str) -> None:
    benchmark.group = "range_of_one_key"
    world = World()
    world.elect()
    world.member.store.put(KEY, VALUE)
    kv = KVService(world.member, Compactor(world.backend, world.loop, 0.01), 128)
    benchmark(getattr(kv, way), Call(), rpc.RangeRequest(key=KEY).SerializeToString())
