"""A read that is spread over several event loop iterations returns the same bytes as a read that runs at once."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.api.rpc.range_stream import range_stream
from pyetcd.pb import rpc_pb2 as rpc
from tests.api.rpc.auth_setup import AuthCall, AuthWorld

KEYS = 1500
PAST = KEYS + 1  # the first revision at which all keys exist; later revisions change them
Range = rpc.RangeRequest


def everything(**fields: Any) -> Any:
    return Range(key=b"k", range_end=b"l", **fields)


def txn(*ranges: Any) -> Any:
    return rpc.TxnRequest(success=[rpc.RequestOp(request_range=each) for each in ranges])


READS: dict[str, tuple[str, Any]] = {
    "a page of the past": ("KV/Range", everything(revision=PAST, limit=500)),
    "the past": ("KV/Range", everything(revision=PAST)),
    "keys of the past": ("KV/Range", everything(revision=PAST, keys_only=True, limit=900)),
    "number of the past": ("KV/Range", everything(revision=PAST, count_only=True)),
    "keys of the present": ("KV/Range", everything(keys_only=True)),
    "sorted": ("KV/Range", everything(sort_order=Range.DESCEND, sort_target=Range.VALUE, limit=700)),
    "sorted past": ("KV/Range", everything(revision=PAST, sort_order=Range.DESCEND, sort_target=Range.MOD)),
    "filtered": ("KV/Range", everything(min_mod_revision=700, max_mod_revision=1800, limit=20)),
    "filtered past": ("KV/Range", everything(revision=PAST, min_create_revision=700, max_create_revision=1300)),
    "transaction": ("KV/Txn", txn(everything(keys_only=True), everything(revision=PAST, limit=600), everything())),
    "hash of the present": ("Maintenance/HashKV", rpc.HashKVRequest()),
    "hash of the past": ("Maintenance/HashKV", rpc.HashKVRequest(revision=PAST)),
    "hash of everything": ("Maintenance/Hash", rpc.HashRequest()),
}
STREAMS = {
    "stream": ("KV/RangeStream", everything()),
    "page of a stream": ("KV/RangeStream", everything(limit=1000)),
    "stream of the past": ("KV/RangeStream", everything(revision=PAST, keys_only=True)),
}


@pytest.fixture
def world() -> AuthWorld:
    """Return a member on which every key was written once, and some keys were then overwritten or deleted."""
    world = AuthWorld()
    store = world.member.store
    for number in range(KEYS):
        store.put(b"k%05d" % number, b"%d" % (number % 7))
    for number in range(0, KEYS, 3):
        store.put(b"k%05d" % number, b"again")
    store.delete_range(b"k00100", b"k00200")
    world.world.backend.commit()
    return world


def change(world: AuthWorld, turn: int, *, compact: bool) -> None:
    """Simulate other clients between two time slices: write keys, delete keys, and optionally compact the history."""
    store = world.member.store
    for number in range(turn, KEYS, 40):
        store.put(b"k%05d+%d" % (number, turn), b"new")
        store.put(b"k%05d" % number, b"new")
    store.delete_range(b"k%05d" % (turn * 50), b"k%05d" % (turn * 50 + 20))
    world.world.backend.commit()
    if compact and turn % 2:
        world.world.compactor.add(store.compact(store.revision - 1))


def answer_meanwhile(world: AuthWorld, read: tuple[str, Any], *, compact: bool) -> tuple[AuthCall, int]:
    """Run a read during concurrent changes. Return the call and the number of event loop iterations that it took."""
    turns, call = 0, world.start(*read)
    while call.open:
        change(world, turns, compact=compact)
        turns += 1
        world.world.loop.turns.popleft()()
    return call, turns


@pytest.mark.parametrize("compact", [False, True], ids=["writes", "compactions"])
@pytest.mark.parametrize("name", READS)
def test_incremental_read_is_unaffected_by_concurrent_writes_and_compactions(
    world: AuthWorld, name: str, compact: bool
) -> None:
    expected = world.start(*READS[name])
    world.settle()
    call, turns = answer_meanwhile(world, READS[name], compact=compact)
    assert turns and call.status == (0, "")
    assert call.raw == expected.raw


@pytest.mark.parametrize("name", STREAMS)
def test_streamed_read_is_unaffected_by_concurrent_writes(world: AuthWorld, name: str) -> None:
    """A stream reads its revision chunk by chunk, so a compaction makes the stream fail, as in etcd."""
    expected = world.start(*STREAMS[name])
    world.settle()
    call, turns = answer_meanwhile(world, STREAMS[name], compact=False)
    assert turns and call.status == (0, "")
    assert call.raw == expected.raw


def test_compaction_finishes_after_the_running_reads_complete_or_are_canceled(world: AuthWorld) -> None:
    store = world.member.store
    calls = [world.start("KV/Range", everything(revision=PAST, limit=500)) for _ in range(3)]
    world.world.compactor.add(store.compact(store.revision))
    calls[1].reset()
    world.elapse(10)
    assert store.compaction is None and [call.status for call in calls] == [(0, ""), None, (0, "")]


def test_streamed_list_waits_for_a_stalled_client_after_one_large_chunk(world):
    for number in range(100):
        world.member.store.put(b"large%03d" % number, bytes(20_000))
    call = AuthCall(rpc.RangeStreamResponse)
    call.reading = False
    range_stream(world.guard, call, Range(key=b"large", range_end=b"m").SerializeToString())
    world.world.settle()
    assert len(call.sent) == 1
    call.reading, call.pending = True, 0
    call.on_drain()
    world.world.settle()
    assert sum(len(each.range_response.kvs) for each in call.sent) == 100 and call.status == (0, "")
