"""The reactor's transport delivers data in chunks, yields between chunks, and stops while the protocol is paused."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from twisted.internet.interfaces import IHalfCloseableProtocol
from twisted.internet.protocol import Protocol
from zope.interface import implementer

from pyetcd.transport.net.reactor import transport as room
from pyetcd.transport.net.reactor.transport import LARGEST_PIECE, PIECE, LoopTransport

SENT = bytes(range(256)) * 1000


class LoopSide:
    """A fake event loop transport that records the calls that it receives."""

    def __init__(self) -> None:
        self.said: list[str] = []

    def get_extra_info(self, _name: str) -> tuple[str, int]:
        return "127.0.0.1", 1

    def is_closing(self) -> bool:
        return "close" in self.said

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *_: self.said.append(name)


@implementer(IHalfCloseableProtocol)
class Reader(Protocol):
    def __init__(self) -> None:
        self.got: list[bytes] = []
        self.ended = False

    def dataReceived(self, data: bytes) -> None:
        self.got.append(data)

    def readConnectionLost(self) -> None:
        self.ended = True

    def writeConnectionLost(self) -> None: ...


class Connection:
    """A transport between a fake event loop and a protocol. The test runs each loop iteration manually."""

    def __init__(self, reader: Any) -> None:
        self.turns: deque[Callable[[], object]] = deque()
        self.below = LoopSide()
        self.reader = reader
        self.transport = LoopTransport(self.turns.append, lambda _: reader, bool, set())
        self.transport.connection_made(self.below)  # type: ignore[arg-type]

    def turn(self) -> None:
        for _ in range(len(self.turns)):
            self.turns.popleft()()


@pytest.fixture
def connection(monkeypatch: pytest.MonkeyPatch) -> Iterator[Connection]:
    """Return a connection on which each clock read advances the time by one millisecond."""
    clock = iter(range(1_000_000))
    monkeypatch.setattr(room, "perf_counter", lambda: next(clock) / 1000)
    return Connection(Reader())  # type: ignore[return-value]


def test_transport_spreads_the_delivery_of_large_incoming_data_over_several_event_loop_iterations(
    connection: Connection,
) -> None:
    connection.transport.data_received(SENT)
    read = [len(connection.reader.got)]
    while connection.turns:
        connection.turn()
        read.append(len(connection.reader.got))
    assert len(read) > 10 and max(map(len, connection.reader.got)) <= PIECE
    assert b"".join(connection.reader.got) == SENT
    assert connection.below.said == ["pause_reading", "resume_reading"]


def test_received_data_is_delivered_in_chunks_of_limited_size_even_to_a_fast_reader() -> None:
    connection = Connection(Reader())
    connection.transport.data_received(SENT)
    while connection.turns:
        connection.turn()
    assert b"".join(connection.reader.got) == SENT
    assert max(map(len, connection.reader.got)) <= LARGEST_PIECE


def test_no_data_is_delivered_while_reading_is_paused(connection: Connection) -> None:
    connection.transport.pauseProducing()
    connection.transport.data_received(b"one")  # uvloop always starts to read after connection_made
    connection.transport.data_received(b"two")
    connection.turn()
    assert not connection.reader.got and set(connection.below.said) == {"pause_reading"}
    connection.transport.resumeProducing()
    connection.turn()
    assert connection.reader.got == [b"onetwo"] and connection.below.said[-1] == "resume_reading"


def test_eof_is_delivered_after_the_last_byte(connection: Connection) -> None:
    connection.transport.data_received(SENT)
    assert connection.transport.eof_received(), "the connection must stay open for pending responses"
    assert not connection.reader.ended
    while connection.turns:
        connection.turn()
    assert connection.reader.ended and b"".join(connection.reader.got) == SENT
    assert "close" not in connection.below.said


def test_eof_closes_the_connection_if_the_protocol_does_not_support_half_close() -> None:
    connection = Connection(Protocol())
    connection.transport.eof_received()
    assert connection.below.said == ["close"]


def test_transport_delays_closing_the_connection_until_its_twisted_producer_is_unregistered() -> None:
    connection = Connection(Reader())
    connection.transport.registerProducer(object(), True)
    connection.transport.loseConnection()
    assert "close" not in connection.below.said
    connection.transport.unregisterProducer()
    connection.turn()
    assert connection.below.said[-1] == "close"


def test_no_received_data_is_lost_if_the_twisted_protocol_is_replaced_during_delivery(connection: Connection) -> None:
    successor = Reader()

    def hand_over(data: bytes) -> None:
        connection.reader.got.append(data)
        connection.transport.protocol = successor

    connection.reader.dataReceived = hand_over
    connection.transport.data_received(SENT)
    while connection.turns:
        connection.turn()
    assert len(connection.reader.got) == 1 and b"".join(connection.reader.got + successor.got) == SENT
