"""Each attack by a malicious client gets the correct error, uses bounded resources, and affects no other client.

Each attack runs until the connection closes or a frame limit is reached. The connection must close first, and the
server must buffer only a bounded amount of output in the meantime.
"""

from __future__ import annotations

import tracemalloc
import zlib
from typing import Any

import hpack
import pytest

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2 import grpc_framing
from pyetcd.transport.http2.grpc_framing import gunzip, gzip
from pyetcd.transport.http2.grpc_method import Kind, Method
from pyetcd.transport.http2.limits import CONTROL, RESETS, ConnectionSettings
from tests.transport.http2.peer import ECHO, UNARY, WAIT, EchoRouter, Raw, headers, message

CALM = f.ErrorCode.ENHANCE_YOUR_CALM
LIMIT = 60_000


def flood(raw: Raw, frame: bytes, limit: int = LIMIT, batch: int = 100) -> int:
    """Send a frame repeatedly, and return the number of frames after which the connection closed."""
    for count in range(0, limit, batch):
        raw.feed(frame * batch)
        raw.sent = [sent for sent in raw.sent if sent[0] == f.GOAWAY]
        if raw.connection.state.closing:
            return count + batch
    pytest.fail("the connection did not close")


def ended_with(raw: Raw, code: f.ErrorCode) -> bool:
    goaway = raw.goaway()
    return goaway is not None and goaway[0] == code and raw.connection.state.closing


@pytest.mark.parametrize("path", [WAIT, ECHO])
def test_rapid_reset_attack_closes_the_connection(path: bytes) -> None:
    """CVE-2023-44487: streams are opened and immediately canceled."""
    raw = Raw()
    stream = 1
    while not raw.connection.state.closing and stream < 2 * LIMIT:
        request = raw.open(stream, headers(path)) + f.frame(f.DATA, 0, stream, message(b"x"))
        raw.feed(request + f.reset_frame(stream, f.ErrorCode.CANCEL))
        stream += 2
    assert ended_with(raw, CALM)
    assert stream // 2 <= RESETS[0] + 2
    assert not raw.connection.state.streams


def test_occasional_cancellations_do_not_close_the_connection() -> None:
    raw = Raw()
    for number in range(3000):
        raw.now = number / 100
        stream = 2 * number + 1
        raw.feed(raw.open(stream, headers(ECHO)), f.reset_frame(stream, f.ErrorCode.CANCEL))
    assert raw.goaway() is None


def test_server_initiated_resets_count_toward_the_reset_limit() -> None:
    """In the MadeYouReset attack, the server responds to each malformed request with RST_STREAM."""
    raw = Raw()
    stream = 1
    while not raw.connection.state.closing and stream < 2 * LIMIT:
        raw.feed(raw.open(stream, headers(ECHO)), f.window_frame(stream, 0))
        stream += 2
    assert ended_with(raw, CALM)


def test_server_disconnects_a_client_that_floods_a_closed_stream_with_resets() -> None:
    raw = Raw()
    raw.feed(raw.call(1))
    assert flood(raw, f.reset_frame(1, 8)) <= CONTROL[0] + 200
    assert ended_with(raw, CALM)


def test_continuation_flood_closes_the_connection() -> None:
    """CVE-2024-27316: an endless header block is sent as data or as empty frames."""
    for fragment in (b"", bytes(1), b"\x82" * 1000):
        raw = Raw()
        raw.feed(f.frame(f.HEADERS, 0, 1, b"\x82"))
        assert flood(raw, f.frame(f.CONTINUATION, 0, 1, fragment), batch=10) <= 140
        assert ended_with(raw, CALM)


def test_hpack_bomb_resets_the_stream_but_keeps_the_connection() -> None:
    """One large table entry is referenced thousands of times."""
    raw = Raw()
    fields = headers()
    block = raw.encoder.encode([*fields, (b"x-bomb", b"b" * 3500)])
    raw.feed(f.header_frames(1, block, False))
    bomb = hpack.Encoder().encode(fields) + b"\xbe" * 12_000
    raw.feed(f.header_frames(3, bomb, False))
    assert ("reset", f.ErrorCode.FRAME_SIZE_ERROR) in raw.answers(3)
    assert raw.goaway() is None


def test_header_list_size_is_advertised_and_enforced() -> None:
    raw = Raw(ConnectionSettings(max_header_list=4096), greet=False)
    raw.feed(f.PREFACE + f.settings_frame({}))
    settings = dict(f.SETTING.iter_unpack(raw.sent[0][3]))
    assert settings[f.MAX_HEADER_LIST_SIZE] == 4096
    raw.feed(raw.open(1, headers(UNARY, (b"x-large", b"v" * 4000))))
    assert ("reset", f.ErrorCode.FRAME_SIZE_ERROR) in raw.answers(1)


@pytest.mark.parametrize(
    "frame",
    [
        f.settings_frame({}),
        f.settings_frame({f.INITIAL_WINDOW_SIZE: 70_000}) + f.settings_frame({f.INITIAL_WINDOW_SIZE: 80_000}),
        f.frame(f.SETTINGS, f.ACK, 0),
        f.frame(f.PRIORITY, 0, 1, bytes(4) + b"\x01"),
        f.window_frame(0, 1),
        f.window_frame(1, 1),
        f.frame(f.PING, f.ACK, 0, bytes(8)),
        f.frame(f.GOAWAY, 0, 0, bytes(8)),
        f.frame(0x42, 0, 0, b"unknown"),
        f.frame(f.DATA, 0, 1),
        f.frame(f.DATA, f.PADDED, 1, b"\x03abc"[:1] + bytes(3)),
    ],
    ids=["SETTINGS", "window SETTINGS", "SETTINGS ack", "PRIORITY", "tiny WINDOW_UPDATE", "tiny stream WINDOW_UPDATE"]
    + ["PING ack", "GOAWAY", "unknown", "empty DATA", "padded empty DATA"],
)
def test_flood_of_no_op_frames_closes_the_connection(frame: bytes) -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(ECHO)))
    assert flood(raw, frame) <= CONTROL[0] + 200
    assert ended_with(raw, CALM)


def test_small_window_updates_that_accompany_requests_are_not_treated_as_a_flood() -> None:
    """Some clients update both windows immediately after every DATA frame."""
    raw = Raw()
    for stream in range(1, 2 * CONTROL[0], 2):
        raw.feed(raw.call(stream, b"small"), f.window_frame(0, 10), f.window_frame(stream, 10))
        raw.sent.clear()
    assert not raw.connection.state.closing


def test_server_responds_to_a_ping_flood_with_a_goaway_frame() -> None:
    raw = Raw()
    assert flood(raw, f.ping_frame(bytes(8)), batch=1) <= 4
    goaway = raw.goaway()
    assert goaway == (CALM, b"too_many_pings")


def test_memory_is_bounded_when_the_client_keeps_its_flow_control_window_at_zero() -> None:
    """While responses cannot be sent, memory stays below the limit and new requests are rejected."""
    raw = Raw(ConnectionSettings(max_buffered=1_000_000))
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 0}))
    refused = 0
    for stream in range(1, 400, 2):
        raw.feed(raw.call(stream, bytes(10_000)))
        refused += raw.answers(stream)[:1] == [("reset", f.ErrorCode.REFUSED_STREAM)]
    assert raw.connection.output.buffered <= 1_020_000
    assert 90 <= refused <= 110 and raw.goaway() is None
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 65_535}), f.window_frame(0, 1 << 24))
    assert raw.connection.output.buffered == 0
    raw.feed(raw.call(401, b"back to normal"))
    assert raw.answers(401)[1] == ("data", message(b"back to normal"))


def test_connection_stays_open_with_hundreds_of_large_responses_waiting_to_be_sent() -> None:
    """etcd has been observed to serve 1500 concurrent requests for values of 450 kB on one connection."""
    body = bytes(450_000)
    router = EchoRouter()
    router.methods[UNARY] = Method(UNARY, Kind.UNARY, lambda call, _: call.reply(body))
    raw = Raw(router=router)
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 0}), *(raw.call(stream) for stream in range(1, 3000, 2)))
    assert raw.connection.output.buffered > 600_000_000
    raw.feed(raw.call(3001))
    assert raw.goaway() is None and len(raw.connection.state.streams) == 1501


def test_connection_is_closed_if_the_client_keeps_sending_without_reading_responses() -> None:
    raw = Raw(ConnectionSettings(max_buffered=100_000))
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 0}), raw.open(1, headers(ECHO)))
    while not raw.connection.state.closing:
        raw.feed(f.frame(f.DATA, 0, 1, message(bytes(10_000))))
        assert raw.connection.output.buffered <= 220_000
    assert ended_with(raw, CALM)


def test_memory_for_incomplete_messages_is_bounded() -> None:
    """Many streams each send only part of a large message."""
    raw = Raw(ConnectionSettings(max_buffered=1_000_000))
    part = message(bytes(2_000_000))[:16_000]
    refused = False
    for stream in range(1, 400, 2):
        raw.feed(raw.open(stream), f.frame(f.DATA, 0, stream, part))
        refused = refused or raw.answers(stream)[:1] == [("reset", f.ErrorCode.REFUSED_STREAM)]
        assert raw.connection.output.buffered <= 1_100_000
    assert refused and raw.goaway() is None


def test_server_disconnects_a_client_that_lets_too_many_unread_frames_queue_up() -> None:
    raw = Raw()
    raw.connection.transport_writable(False)
    for count in range(LIMIT // 100):
        raw.connection.receive(f.frame(f.SETTINGS, 0, 0) * 100, count * 1.0)
        if raw.connection.state.closing:
            break
    assert raw.connection.state.closing
    assert len(raw.connection.output.frames) < 11_000


def test_oversized_message_is_rejected_based_on_its_length_prefix() -> None:
    raw = Raw()
    raw.feed(raw.open(1), f.frame(f.DATA, 0, 1, f.PREFIX.pack(0, 2_097_153)))
    kinds = raw.answers(1)
    text = b"grpc: received message larger than max (2097153 vs. 2097152)"
    assert kinds[0][0] == "headers end" and (b"grpc-message", text) in kinds[0][1]
    assert kinds[1] == ("reset", f.ErrorCode.NO_ERROR)
    assert raw.connection.output.buffered == 0


def test_oversized_frame_is_a_frame_size_error() -> None:
    raw = Raw()
    raw.feed(f.FRAME.pack(16_385 << 8 | f.DATA, 0, 1))
    assert ended_with(raw, f.ErrorCode.FRAME_SIZE_ERROR), "the frame must be rejected before its payload arrives"


def test_slowly_sent_preface_does_not_extend_the_timeout() -> None:
    raw = Raw(greet=False)
    raw.take()
    for number, byte in enumerate(f.PREFACE):
        raw.now = float(number)
        raw.feed(bytes((byte,)))
    deadline = raw.connection.state.wake_at
    assert deadline == raw.connection.state.settings.preface_timeout
    raw.connection.tick(deadline)
    assert raw.connection.state.closing


@pytest.mark.parametrize(
    "greeting", [b"GET / HTTP/1.1\r\n\r\n", f.PREFACE + f.ping_frame(bytes(8)), f.PREFACE + f.SETTINGS_ACK]
)
def test_invalid_preface_is_a_protocol_error(greeting: bytes) -> None:
    raw = Raw(greet=False)
    raw.feed(greeting)
    assert ended_with(raw, f.ErrorCode.PROTOCOL_ERROR)


def test_flood_on_one_connection_does_not_affect_another() -> None:
    router = EchoRouter()
    victim, attacker = Raw(router=router), Raw(router=router)
    victim.feed(victim.call(1, fields=headers(WAIT)))
    flood(attacker, f.settings_frame({}))
    router.waiting[0].reply(b"still here")
    victim.take()
    assert victim.answers(1)[1] == ("data", message(b"still here"))


def test_streams_above_the_limit_are_refused_until_a_stream_finishes() -> None:
    raw = Raw(ConnectionSettings(max_concurrent_streams=2))
    for stream in (1, 3, 5):
        raw.feed(raw.call(stream, fields=headers(WAIT)))
    assert raw.answers(5) == [("reset", f.ErrorCode.REFUSED_STREAM)]
    raw.router.waiting[0].reply(b"")
    raw.feed(raw.call(7, fields=headers(WAIT)), raw.call(9, fields=headers(WAIT)))
    assert raw.answers(7) == [] and raw.answers(9) == [("reset", f.ErrorCode.REFUSED_STREAM)]


def test_connection_does_not_keep_the_content_length_values_of_closed_streams_in_memory() -> None:
    raw = Raw()
    for stream in range(1, 2000, 2):
        request = raw.open(stream, headers(UNARY, (b"content-length", b"9")))
        raw.feed(request, f.frame(f.DATA, 0, stream, message(b"")))
        assert [kind for kind, _ in raw.answers(stream)][-2:] == ["headers end", "reset"]
    assert len(raw.connection.state.lengths) < 100


def test_content_length_mismatch_resets_the_stream() -> None:
    raw = Raw()
    exact = headers(UNARY, (b"content-length", b"7"))
    raw.feed(raw.open(1, exact), f.frame(f.DATA, f.END_STREAM, 1, message(b"ab")))
    assert raw.answers(1)[1] == ("data", message(b"ab"))
    raw.feed(raw.open(3, exact), f.frame(f.DATA, f.END_STREAM, 3, message(b"a")))
    raw.feed(raw.open(5, exact), f.frame(f.DATA, f.END_STREAM, 5, message(b"abc")))
    assert raw.answers(3) == raw.answers(5) == [("reset", f.ErrorCode.PROTOCOL_ERROR)]


def test_cost_of_changing_the_initial_window_size_does_not_depend_on_the_number_of_open_streams() -> None:
    """CVE-2026-78669: the cost of the setting must not depend on the number of streams."""
    raw = Raw()
    for stream in range(1, 200, 2):
        raw.feed(raw.open(stream, headers(WAIT)))
    raw.connection.output.streams = Unseen(raw.connection.output.streams)
    frame = b"".join(f.SETTING.pack(f.INITIAL_WINDOW_SIZE, 70_000 + number % 2) for number in range(2000))
    raw.feed(f.frame(f.SETTINGS, 0, 0, frame))
    assert raw.goaway() is None


class Unseen(dict[int, Any]):
    """A mapping that fails the test if it is iterated over."""

    def values(self) -> Any:
        raise AssertionError("the server iterated over all streams")


def test_flow_control_error_occurs_if_a_new_initial_window_size_overflows_a_stream_window() -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(WAIT)), raw.open(3, headers(WAIT)), f.window_frame(1, 1 << 30))
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 30}))
    assert ended_with(raw, f.ErrorCode.FLOW_CONTROL_ERROR)


def test_connection_is_closed_if_the_client_keeps_resizing_the_window_of_stalled_streams() -> None:
    """Many responses wait for a window that repeatedly opens by one byte and closes again."""
    raw = Raw()
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 0}))
    for stream in range(1, 2000, 2):
        raw.feed(raw.call(stream, bytes(10_000)))
    both = f.settings_frame({f.INITIAL_WINDOW_SIZE: 1}), f.settings_frame({f.INITIAL_WINDOW_SIZE: 0})
    for _ in range(2000):
        raw.feed(both[0])
        raw.feed(both[1])
        raw.sent.clear()
        if raw.connection.state.closing:
            return
    pytest.fail("the connection did not close")


class CountingZlib:
    """A wrapper for zlib that counts the input bytes."""

    error = zlib.error

    def __init__(self) -> None:
        self.given = 0

    def decompressobj(self, wbits: int) -> CountingZlib.Engine:
        return self.Engine(self, zlib.decompressobj(wbits=wbits))

    class Engine:
        def __init__(self, counter: CountingZlib, real: Any) -> None:
            self._counter = counter
            self._real = real

        def __getattr__(self, name: str) -> Any:
            return getattr(self._real, name)

        def decompress(self, data: Any, limit: int) -> bytes:
            self._counter.given += len(data)
            found: bytes = self._real.decompress(data, limit)
            return found


def test_message_of_many_concatenated_gzip_streams_is_decompressed_in_linear_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If the remaining input were copied for each gzip member, a message of 2 MB would take seconds."""
    members = gzip(b"") * 5000 + gzip(b"the end")
    counter = CountingZlib()
    monkeypatch.setattr(grpc_framing, "zlib", counter)
    assert gunzip(members, 1000) == b"the end"
    assert counter.given < 5 * len(members)


def test_server_acknowledges_every_ping_if_the_ping_rate_is_not_limited() -> None:
    """As in Go's HTTP server, pings are not limited on TLS connections. The buffer of acknowledgments stays bounded."""
    raw = Raw(ConnectionSettings(ping_min_time=0.0, ping_without_stream=True))
    raw.connection.receive(f.ping_frame(b"12345678") * 5000, 0.0)
    assert len(raw.connection.output.acks) < 5000
    raw.take()
    answers = [payload for kind, flags, _, payload in raw.sent if kind == f.PING and flags == f.ACK]
    assert answers == [b"12345678"] * 5000


def test_memory_usage_is_proportional_to_message_size_even_if_each_frame_carries_a_single_byte() -> None:
    """CVE-2026-84304: millions of tiny frames fit in the windows, and must not be stored as separate objects."""
    raw = Raw()
    body = bytes(50_000)
    raw.feed(raw.open(1), f.frame(f.DATA, 0, 1, f.PREFIX.pack(0, len(body) + 1)))
    tiny = f.frame(f.DATA, 0, 1, b"x") * 1000
    tracemalloc.start()
    try:
        for _ in range(0, len(body), 1000):
            raw.connection.receive(tiny, 0.0)
            raw.connection.take_output()
        assert raw.connection.output.buffered == 5 + len(body)
        assert tracemalloc.get_traced_memory()[0] < 3 * len(body)
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("path", [UNARY[1:], b"//" + UNARY[1:], UNARY + b"/", UNARY.upper(), b"*"])
def test_path_that_differs_slightly_from_a_method_name_fails_with_unimplemented(path: bytes) -> None:
    """CVE-2026-33186: routing and authorization must use the same path."""
    raw = Raw()
    raw.feed(raw.call(1, b"hello", fields=headers(path)))
    ((_, fields), *_) = raw.answers(1)
    assert (b"grpc-status", b"12") in fields


def test_request_without_an_authority_header_is_served() -> None:
    """CVE-2026-84445"""
    raw = Raw()
    raw.feed(raw.call(1, b"hello", fields=[field for field in headers() if field[0] != b":authority"]))
    assert raw.answers(1)[1] == ("data", message(b"hello"))
