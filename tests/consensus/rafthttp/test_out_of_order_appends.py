"""Appends that arrive out of order are reordered. Appends after a persistent gap are passed to Raft."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.consensus.rafthttp import out_of_order_appends
from pyetcd.consensus.rafthttp.out_of_order_appends import AppendReorderBuffer
from pyetcd.pb import raft_pb2


def append(index: int, count: int = 1) -> bytes:
    entries = [raft_pb2.Entry(Index=index + 1 + at) for at in range(count)]
    return raft_pb2.Message(type=raft_pb2.MsgApp, to=1, term=2, index=index, entries=entries).SerializeToString()


class Log:
    """A Raft log that accepts an append only if the append follows its last entry."""

    def __init__(self) -> None:
        self.last = 0
        self.stepped: list[bytes] = []
        self.refused: list[int] = []
        self.timers: list[Callable[[], None]] = []
        self.early = AppendReorderBuffer(lambda: self.last, self.step, lambda _, call: self.timers.append(call))

    def step(self, data: bytes) -> None:
        self.stepped.append(data)
        message = raft_pb2.Message.FromString(data)
        if message.type == raft_pb2.MsgApp:
            if message.index > self.last:
                self.refused.append(message.index)
            else:
                self.last = max(self.last, message.index + len(message.entries))

    def pass_time(self) -> None:
        timers, self.timers = self.timers, []
        for timer in timers:
            timer()


@given(st.permutations(range(8)))
def test_appends_in_any_order_reach_raft_in_log_order(order: list[int]) -> None:
    log = Log()
    for index in order:
        log.early.receive(append(index))
    assert (log.last, log.refused) == (8, [])
    assert log.stepped == [append(index) for index in range(8)]
    while log.timers:
        log.pass_time()


def test_empty_append_is_delivered_after_the_entries_that_precede_it() -> None:
    log = Log()
    for message in (append(3, 0), append(2), append(0, 2)):
        log.early.receive(message)
    assert log.stepped == [append(0, 2), append(2), append(3, 0)]


def test_other_raft_messages_are_not_delayed_by_buffered_out_of_order_appends() -> None:
    log = Log()
    heartbeat = raft_pb2.Message(type=raft_pb2.MsgHeartbeat, to=1, term=2).SerializeToString()
    log.early.receive(append(5))
    log.early.receive(heartbeat)
    assert log.stepped == [heartbeat]


def test_out_of_order_appends_are_passed_to_raft_if_the_missing_append_does_not_arrive() -> None:
    log = Log()
    log.early.receive(append(5))
    log.early.receive(append(3))
    log.pass_time()
    assert not log.refused  # the gap has become smaller
    log.early.receive(append(3))  # a leader that probes for the follower's position repeats the same append
    log.pass_time()
    assert (log.refused, log.timers) == ([3, 3, 5], [])
    log.early.receive(append(9))
    assert len(log.timers) == 1


def test_out_of_order_append_message_is_delivered_immediately_if_the_reorder_buffer_is_full(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(out_of_order_appends, "MAX_HELD_BYTES", 2 * len(append(5)))
    log = Log()
    for index in (7, 6, 5):
        log.early.receive(append(index))
    assert log.refused == [5]
    log.early.receive(append(0, 6))
    assert log.last == 8
