"""Plain HTTP and gRPC on one HTTP/2 connection."""

from __future__ import annotations

import h2.config
import h2.connection
import h2.events
import pytest

from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.http2.non_grpc_requests import MixedResolver, PlainStream
from tests.transport.http2.peer import UNARY, EchoRouter, message


class Site:
    """Echoes the request after its body has ended, and records the events that it receives."""

    def __init__(self, plain: PlainStream) -> None:
        self.plain, self.heard = plain, b""
        plain.call.on_cancel = self.gone
        self.lost = False

    def gone(self) -> None:
        self.lost = True

    def body(self, piece: bytes) -> None:
        self.heard += piece

    def ended(self) -> None:
        fields = dict(self.plain.fields)
        path = fields[b":path"]
        if path == b"/empty":
            self.plain.send_headers(204, [(b"x", b"y")], last=True)
        elif path == b"/trailers":
            self.plain.send_headers(200, [])
            self.plain.write(b"body")
            self.plain.end([(b"after", b"all")])
        elif path == b"/reset":
            self.plain.send_headers(200, [])
            self.plain.reset()
        elif path != b"/never":
            self.plain.send_headers(200, [(b"content-type", b"text/plain")])
            self.plain.write(self.heard * (100_000 if path == b"/large" else 1))
            self.plain.end()


class Pair:
    """An h2 client that is connected to a pyetcd Connection."""

    def __init__(self, settings: ConnectionSettings | None = None) -> None:
        self.sites: list[Site] = []
        router, settings = EchoRouter(), settings or ConnectionSettings()
        resolver = MixedResolver(router, settings, self._site)
        self.server = Connection(router, settings, now=0.0, resolver=resolver)
        self.client = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding=None))
        self.client.initiate_connection()
        self.events: list[h2.events.Event] = []

    def _site(self, plain: PlainStream) -> Site:
        self.sites.append(Site(plain))
        return self.sites[-1]

    def ask(self, path: str, *fields: tuple[str, str], method: str = "GET", body: bytes | None = None) -> int:
        stream = self.client.get_next_available_stream_id()
        head = [(":method", method), (":scheme", "https"), (":path", path), (":authority", "h"), *fields]
        self.client.send_headers(stream, head, end_stream=body is None)
        for start in range(0, len(body or b""), 16384):
            self.client.send_data(stream, (body or b"")[start : start + 16384])
        if body is not None:
            self.client.end_stream(stream)
        self.exchange()
        return stream

    def exchange(self) -> None:
        while True:
            sent = self.client.data_to_send()
            if sent:
                self.server.receive(sent, 0.0)
            data = self.server.take_output()
            received = data if isinstance(data, bytes) else b"".join(data)
            for event in self.client.receive_data(received) if received else ():
                self.events.append(event)
                if isinstance(event, h2.events.DataReceived):
                    self.client.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            if not received and not sent:
                return

    def answer(self, stream: int) -> tuple[int, bytes, bool]:
        """Return the status, the body, and whether the stream has ended."""
        own = [event for event in self.events if getattr(event, "stream_id", None) == stream]
        heads = [dict(event.headers) for event in own if isinstance(event, h2.events.ResponseReceived)]
        body = b"".join(event.data for event in own if isinstance(event, h2.events.DataReceived))
        return int(heads[0][b":status"]), body, any(isinstance(event, h2.events.StreamEnded) for event in own)


GRPC = ("content-type", "application/grpc")


def test_http_and_grpc_requests_share_one_connection() -> None:
    pair = Pair()
    assert pair.answer(pair.ask("/x")) == (200, b"", True)
    called = pair.ask(UNARY.decode(), GRPC, ("te", "trailers"), method="POST", body=message(b"hello")[-10:])
    assert pair.answer(called)[1].endswith(b"hello")
    assert pair.answer(pair.ask("/y", ("content-type", "text/plain"), method="POST", body=b"again")) == (
        200, b"again", True,
    )  # fmt: skip
    assert not pair.server.state.streams and not pair.server.state.closing


@pytest.mark.parametrize("path", ["/empty", "/trailers", "/reset", "/large"])
def test_non_grpc_client_receives_empty_and_large_responses_as_well_as_trailers_and_resets(path: str) -> None:
    pair = Pair()
    stream = pair.ask(path, method="POST", body=b"0123456789")
    if path == "/empty":
        assert pair.answer(stream) == (204, b"", True)
    elif path == "/trailers":
        assert pair.answer(stream) == (200, b"body", True)
        assert any(isinstance(event, h2.events.TrailersReceived) for event in pair.events)
    elif path == "/reset":
        assert any(isinstance(event, h2.events.StreamReset) for event in pair.events)
    else:
        assert pair.answer(stream) == (200, b"0123456789" * 100_000, True)
    assert not pair.server.state.streams


def test_large_request_body_is_accepted_and_counted_as_buffered_bytes() -> None:
    pair = Pair()
    body = bytes(3_000_000)
    stream = pair.client.get_next_available_stream_id()
    head = [(":method", "POST"), (":scheme", "https"), (":path", "/size"), (":authority", "h")]
    pair.client.send_headers(stream, head)
    sent = 0
    while sent < len(body):
        room = min(pair.client.local_flow_control_window(stream), 16384, len(body) - sent)
        assert room > 0
        pair.client.send_data(stream, body[sent : sent + room])
        sent += room
        pair.exchange()
        assert pair.server.output.buffered == sent
    pair.client.end_stream(stream)
    pair.exchange()
    assert pair.sites[0].heard == body and pair.server.output.buffered == 0


def test_total_memory_of_many_request_bodies_is_bounded() -> None:
    """Each body may be large, and a client may open any number of streams."""
    pair = Pair(ConnectionSettings(max_buffered=1_000_000))
    refused = 0
    for _ in range(200):
        stream = pair.client.get_next_available_stream_id()
        head = [(":method", "POST"), (":scheme", "https"), (":path", "/size"), (":authority", "h")]
        pair.client.send_headers(stream, head)
        pair.client.send_data(stream, bytes(16_000))
        pair.exchange()
        refused += isinstance(pair.events[-1], h2.events.StreamReset)
    assert refused > 100 and pair.server.output.buffered < 1_100_000


def test_http_handler_is_notified_and_can_still_write_safely_after_a_stream_reset() -> None:
    """The client resets the stream."""
    pair = Pair()
    stream = pair.ask("/never", ("grpc-timeout", "1n"))
    assert not pair.sites[0].lost
    pair.client.reset_stream(stream)
    pair.exchange()
    assert pair.sites[0].lost
    pair.sites[0].plain.write(b"too late")
    pair.sites[0].plain.end()
    assert not pair.server.state.closing


def test_content_length_mismatch_resets_a_plain_http_stream() -> None:
    pair = Pair()
    pair.ask("/x", ("content-length", "3"), method="POST", body=b"12")
    assert any(isinstance(event, h2.events.StreamReset) for event in pair.events)
