"""A gRPC connection works on any Twisted transport."""

from __future__ import annotations

from functools import partial

from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.net.http2_session import Session
from pyetcd.transport.net.open_connections import Connections
from pyetcd.transport.net.twisted_event_loop import ReactorLoop
from tests.transport.http2.peer import EchoRouter


class Wire(StringTransport):
    """A transport that can be closed only once, like Twisted's transports."""

    ended = 0

    def loseWriteConnection(self) -> None:
        assert self.connected, "the connection is already closed"
        self.ended += 1


def test_connection_is_closed_only_once_if_it_drops_during_shutdown() -> None:
    for lost, ended in ((False, 1), (True, 0)):
        clock, wire = Clock(), Wire()
        session = Session(Connections(ReactorLoop(clock)), "me:1", partial(Connection, EchoRouter()))
        session.makeConnection(wire)
        session.dataReceived(f.PREFACE + f.settings_frame({}) + f.frame(f.PING, 0, 1, bytes(8)))  # a protocol error
        if lost:
            wire.connected = False
            session.connectionLost()
        clock.advance(0)
        assert wire.ended == ended
