"""Incremental compression produces the same bytes as one-shot compression, and does not block other requests."""

from __future__ import annotations

import random

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.grpc_framing import framed
from pyetcd.transport.http2.grpc_method import Kind, Method
from tests.transport.http2.peer import ROPE, UNARY, EchoRouter, Raw, has_output, headers

GZIP = (b"grpc-encoding", b"gzip")
LARGE = random.Random(1).randbytes(300_000) + b"many times the same " * 50_000


def opened(router: EchoRouter | None = None) -> Raw:
    raw = Raw(router=router)
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 30}), f.window_frame(0, 1 << 30))
    return raw


def data(raw: Raw, stream: int) -> bytes:
    return b"".join(payload for kind, _, to, payload in raw.sent if kind == f.DATA and to == stream)


def test_compressing_a_large_response_does_not_delay_a_small_response() -> None:
    router = EchoRouter()
    router.methods[UNARY] = Method(UNARY, Kind.UNARY, lambda call, body: call.reply(LARGE if body == b"!" else body))
    raw = opened(router)
    raw.connection.receive(raw.call(1, b"!", headers(UNARY, GZIP)) + raw.call(3, b"small"), 0.0)
    turns = 0
    while has_output(raw.connection):
        taken = raw.connection.take_output()
        raw.sent += [(0, 0, 3, b"")] if b"small" in (taken if isinstance(taken, bytes) else b"".join(taken)) else []
        turns += 1
        if turns == 1:
            assert raw.sent, "the small response must not wait for the large response"
    assert turns > len(LARGE) // (64 * 1024)


def test_incremental_compression_matches_one_shot_compression() -> None:
    router = EchoRouter()
    router.methods[UNARY] = Method(UNARY, Kind.UNARY, lambda call, _: call.reply(LARGE))
    router.rope_size = 1_000_000
    raw = opened(router)
    raw.feed(raw.call(1, b"", headers(UNARY, GZIP)), raw.call(3, b"", headers(ROPE, GZIP)))
    assert data(raw, 1) == framed(LARGE, True)
    assert data(raw, 3) == framed(b"r" * 1_000_000, True)
    assert [kind for kind, _ in raw.answers(1)][-1] == "headers end"
    assert raw.connection.output.buffered == 0 and not raw.connection.state.streams


def test_server_sends_the_compressed_messages_of_a_stream_in_order() -> None:
    """Small and empty messages must not overtake a large message. The drain callback runs afterward."""
    bodies = [b"first", LARGE, b"", b"small", LARGE[:100_000]]
    router = EchoRouter()
    raw = opened(router)
    raw.feed(raw.open(1, headers(b"/test.Service/Echo", GZIP)))
    call = raw.connection.state.streams[1]
    drained: list[int] = []
    call.on_drain = lambda: drained.append(call.pending)
    for body in bodies:
        call.send(body)
    assert call.pending > len(LARGE)
    raw.take()
    assert data(raw, 1) == b"".join(framed(body, True) for body in bodies)
    assert drained and call.pending == raw.connection.output.buffered == 0


def test_compression_stops_when_the_client_cancels() -> None:
    router = EchoRouter()
    router.rope_size = 10_000_000
    raw = opened(router)
    raw.connection.receive(raw.call(1, b"", headers(ROPE, GZIP)), 0.0)
    raw.connection.take_output()
    raw.feed(f.reset_frame(1, f.ErrorCode.CANCEL))
    assert router.pulled < 1_000_000 and raw.connection.output.buffered == 0
