"""The timeout for detecting the protocol of a connection."""

from __future__ import annotations

import socket

from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pyetcd.transport.http2.frames import PREFACE
from pyetcd.transport.net.protocol_detection import ProtocolDetector
from pyetcd.transport.net.server_port import DETECTION_TIMEOUT, Port
from pyetcd.transport.net.twisted_event_loop import ReactorLoop


class Wire(StringTransport):
    def getHandle(self) -> socket.socket:
        return socket.socket(socket.AF_UNIX)


def test_connection_is_closed_when_protocol_detection_times_out() -> None:
    """CVE-2026-56853: the timeout also applies to a client that keeps sending single bytes."""
    clock, transport = Clock(), Wire()
    detector = ProtocolDetector(Port(ReactorLoop(clock), None, None, ""))
    detector.makeConnection(transport)
    for byte in PREFACE[:-1]:
        detector.dataReceived(bytes((byte,)))
        clock.advance(1)
    clock.advance(DETECTION_TIMEOUT - len(PREFACE))
    assert not transport.disconnected
    clock.advance(2)
    assert transport.disconnected
