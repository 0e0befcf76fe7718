"""All reads of uncached values share one time limit for each event loop iteration."""

import pytest

from pyetcd.base.event_loop_interface import run_in_slices
from pyetcd.base.response_pause import Pause
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import SlicedWork
from pyetcd.state.mvcc import Query, value_loader
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.simulation.machine import load_machine

KEYS = [b"k%02d" % number for number in range(20)]
COMPARES = [{"key": key, "target": "VALUE", "value": key} for key in KEYS]
READS = {
    "get": lambda machine: machine.store.range_steps(Query(KEYS[0])),
    "list": lambda machine: machine.store.range_steps(Query(b"k", b"l")),
    "old list": lambda machine: machine.store.range_steps(Query(b"k", b"l", revision=len(KEYS) + 1)),
    "sort by value": lambda machine: machine.store.range_steps(Query(b"k", b"l", order=1, target=4)),
    "stream": lambda machine: machine.store.stream(Query(b"k", b"l")).next_steps(0),
    "gets": lambda machine: machine.read_txn(rpc.TxnRequest(success=[{"request_range": {"key": k}} for k in KEYS])),
    "compares": lambda machine: machine.read_txn(rpc.TxnRequest(compare=COMPARES)),
}


class SlowDisk:
    """A store without a cache, in which each value takes 5 ms to read."""

    def __init__(self):
        self.machine = load_machine(MemoryBackend(), cache_bytes=0)
        self.store, self.scheduled, self.results = self.machine.store, [], []
        for key in KEYS * 2:
            self.store.put(key, key)
        self.budget = self.store.values.budget
        self.budget.now, self.budget.next_iteration = lambda: self.store.values.misses * 0.005, self.scheduled.append
        self.store.get(KEYS[0])

    def start(self, steps):
        run_in_slices(steps, self.budget.resume_later, self.results.append, None, self.budget.advance)

    def most_reads_per_iteration(self):
        most = self.store.values.misses
        while self.scheduled:
            before, actions, self.scheduled[:] = self.store.values.misses, self.scheduled[:], []
            for action in actions:
                action()
            most = max(most, self.store.values.misses - before)
        return most


@pytest.mark.parametrize("kind", READS)
def test_burst_reads_one_slow_value_per_iteration_while_other_requests_continue(kind):
    disk = SlowDisk()
    for _ in range(30):
        disk.start(READS[kind](disk.machine))
    disk.start(disk.store.range_steps(Query(b"k", b"l", keys_only=True)))
    assert len(disk.results) == 1
    assert disk.most_reads_per_iteration() == 1 and len(disk.results) == 31


def test_values_that_are_read_while_responses_are_sent_wait_in_the_same_queue():
    disk = SlowDisk()

    def send(pieces, body):
        for piece in pieces:
            if isinstance(piece, Pause):
                return piece.when_ready(lambda: send(pieces, body))
            body.append(piece)
        disk.results.append(b"".join(body))

    for _ in range(5):
        send(disk.store.range(Query(b"k", b"l")).kvs.pieces(), [])
    assert disk.most_reads_per_iteration() == 1 and disk.store.values.misses == 1 + 5 * len(KEYS)
    assert disk.results == [b"".join(disk.store.range(Query(b"k", b"l")).kvs.pieces())] * 5


def test_transaction_without_room_to_read_ahead_leaves_its_reads_to_the_sender(monkeypatch):
    monkeypatch.setattr(value_loader, "RESPONSE_BYTES", 0)
    disk = SlowDisk()
    disk.start(disk.machine.read_txn(rpc.TxnRequest(success=[{"request_range": {"key": b"k", "range_end": b"l"}}])))
    assert disk.most_reads_per_iteration() == 1
    (response,) = rpc.TxnResponse.FromString(b"".join(disk.results[0].pieces)).responses
    assert [kv.value for kv in response.response_range.kvs] == KEYS


@pytest.mark.parametrize("kind", ["request_put", "request_delete_range"])
def test_write_that_returns_many_uncached_values_reads_them_in_steps(kind):
    machine, keys = load_machine(MemoryBackend(), cache_bytes=0), [b"%d" % number for number in range(40)]
    for key in keys:
        machine.store.put(key, key)
    request = rpc.TxnRequest(success=[{kind: {"key": key, "prev_kv": True}} for key in keys])
    assert isinstance(machine.apply("txn", request, 0.0, None, 1), SlicedWork) and not machine.store.values.misses


def test_get_of_a_value_that_was_just_written_to_a_full_cache_does_not_wait():
    store = load_machine(MemoryBackend(), cache_bytes=16_000).store
    for key in KEYS:
        store.put(key, bytes(1000))
    budget = store.values.budget
    budget.is_spent = True
    assert budget.advance(store.range_steps(Query(KEYS[-3]))) is None
    assert budget.advance(store.range_steps(Query(KEYS[-1]))).count == 1
