"""Every combination of stream state and frame is tested on a live connection."""

from __future__ import annotations

import pytest

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.stream_states import TABLE, FrameEffect, StreamInput, StreamState
from pyetcd.transport.http2.streams import stream_state
from tests.transport.http2.peer import DOWN, ECHO, Raw, headers, message


def in_state(state: StreamState) -> tuple[Raw, int]:
    """Return a connection and the ID of a stream that is in this state."""
    raw = Raw()
    stream = 5
    if state is StreamState.OPEN:
        raw.feed(raw.open(5, headers(ECHO)))
    elif state is StreamState.HALF_CLOSED:
        raw.feed(raw.open(5, headers(ECHO), end=True))
    elif state is StreamState.CLOSED:
        raw.feed(raw.call(5, b"x"))
    elif state is StreamState.RESET:
        raw.feed(raw.open(5, headers(b"/no/Such")))
    elif state is StreamState.SKIPPED:
        raw.feed(raw.call(5))
        stream = 3
    call = raw.connection.state.streams.get(stream)
    assert (call.state if call else stream_state(raw.connection.state, stream)) is state
    raw.sent.clear()
    return raw, stream


def received(raw: Raw, stream: int, given: StreamInput) -> bytes:
    """Return the frame that represents this input."""
    end = f.END_STREAM if given.name.endswith("_END") else 0
    if given in (StreamInput.RECV_HEADERS, StreamInput.RECV_HEADERS_END):
        fields = headers(ECHO) if stream > raw.connection.state.last_stream else [(b"x-trailer", b"1")]
        return raw.open(stream, fields, bool(end))
    if given in (StreamInput.RECV_DATA, StreamInput.RECV_DATA_END):
        return f.frame(f.DATA, end, stream, message(b""))
    if given is StreamInput.RECV_RESET:
        return f.reset_frame(stream, f.ErrorCode.CANCEL)
    if given is StreamInput.RECV_WINDOW:
        return f.window_frame(stream, 5000)
    return f.frame(f.PRIORITY, 0, stream, f.U32.pack(0) + b"\x10")


@pytest.mark.parametrize("given", StreamInput)
@pytest.mark.parametrize("state", StreamState)
def test_stream_follows_the_state_transition_table(state: StreamState, given: StreamInput) -> None:
    raw, stream = in_state(state)
    outcome = TABLE[state, given]
    raw.feed(received(raw, stream, given))
    goaway = raw.goaway()
    if outcome.effect is FrameEffect.CONNECTION_ERROR:
        assert goaway is not None and goaway[0] == outcome.code
        assert raw.connection.state.closing
        return
    assert goaway is None and not raw.connection.state.closing
    resets = [payload for kind, _, on, payload in raw.sent if kind == f.RST_STREAM and on == stream]
    if outcome.effect is FrameEffect.STREAM_ERROR:
        assert resets == [f.U32.pack(outcome.code)]
    else:
        assert resets == []
    call = raw.connection.state.streams.get(stream)
    after = call.state if call else stream_state(raw.connection.state, stream)
    if given is StreamInput.RECV_DATA_END and state is StreamState.OPEN:
        assert after is StreamState.CLOSED, "the echo handler must finish as soon as the request ends"
    elif given is StreamInput.RECV_HEADERS_END and state is StreamState.OPEN:
        assert after is StreamState.CLOSED, "trailers must end a request as END_STREAM on DATA does"
    else:
        assert after is outcome.state


def test_server_streaming_call_starts_when_the_client_ends_its_request_with_trailers() -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(DOWN)), f.frame(f.DATA, 0, 1, message(b"x")))
    assert raw.answers(1) == []
    raw.feed(raw.open(1, [(b"x-checksum", b"1")], end=True))
    assert [kind for kind, _ in raw.answers(1)] == ["headers", "data", "headers end"]


def test_server_replenishes_the_connection_window_for_data_on_a_stream_that_it_has_reset() -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(b"/no/Such")))
    size = f.MIN_MAX_FRAME
    for _ in range(raw.connection.state.settings.connection_window // 2 // size + 1):
        raw.feed(f.frame(f.DATA, 0, 1, bytes(size)))
    updates = [payload for kind, _, stream, payload in raw.sent if kind == f.WINDOW_UPDATE and stream == 0]
    assert updates and raw.goaway() is None
