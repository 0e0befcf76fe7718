"""Handles the control frames SETTINGS, PING, WINDOW_UPDATE, RST_STREAM, PRIORITY and GOAWAY (RFC 9113 §6.3–§6.9).

Each handler validates its frame, and then applies the frame. To protect against frame floods, a frame counts against
the client's rate limit (limits.py) if the frame does not help any request make progress.
"""

from __future__ import annotations

import struct
from typing import Final

from pyetcd.transport.http2.connection_state import ConnectionState
from pyetcd.transport.http2.connection_timers import DRAIN_PING, drain_acknowledged
from pyetcd.transport.http2.frames import (
    ACK,
    ENABLE_PUSH,
    FRAME,
    INITIAL_WINDOW_SIZE,
    MAX_FRAME_SIZE,
    MAX_MAX_FRAME,
    MAX_WINDOW,
    MIN_MAX_FRAME,
    PING,
    PING_ACK,
    SETTING,
    SETTINGS_ACK,
    STREAM_MASK,
    WINDOW_UPDATE,
    ErrorCode,
    HTTP2ConnectionError,
    read_u32,
)
from pyetcd.transport.http2.limits import ACK_DELAY, MAX_RESUME_COST, RESUMES_PER_TOKEN, TINY_WINDOW
from pyetcd.transport.http2.stream_states import StreamInput, StreamState
from pyetcd.transport.http2.streams import apply_input, charge_rate_limit, stream_error

_MAX_ACK_BYTES: Final = 1024
"""The maximum bytes of PING acknowledgments in one buffer. Each new acknowledgment copies the buffer."""

_PROBE: Final = struct.Struct(">9sI9s8s")
PROBE_SIZE: Final = _PROBE.size
_WINDOW_HEADER: Final = FRAME.pack(4 << 8 | WINDOW_UPDATE, 0, 0)
_PING_HEADER: Final = FRAME.pack(8 << 8 | PING, 0, 0)


def on_probe(state: ConnectionState, buffer: bytes, at: int) -> bool:
    """Handle a WINDOW_UPDATE frame and the PING frame after it in one step, at the offset ``at`` in ``buffer``.

    This is a fast path for gRPC-Go clients. To estimate the bandwidth, such a client sends these two frames along with
    its next request whenever it has received a response. Neither frame counts against the rate limits.

    Return False if the fast path does not apply. The caller must then handle the frames separately.
    """
    output = state.output
    # The fast path applies only if the server has sent data since the last PING. A client therefore cannot use it to
    # flood the server, and it is safe to skip the rate limits even if the window increment is tiny.
    if not output.wrote or len(buffer) - at < PROBE_SIZE:
        return False
    window_header, increment, ping_header, data = _PROBE.unpack_from(buffer, at)
    if ping_header != _PING_HEADER or window_header != _WINDOW_HEADER or not 0 < increment <= MAX_WINDOW:
        return False
    output.window_update(increment)
    output.wrote = False
    state.pings.allows(state.now, 0, True)
    if not output.acks:
        state.acks_due = state.now + ACK_DELAY
    output.acks += PING_ACK + data
    return True


def on_unknown(state: ConnectionState, _stream: int, _flags: int, _payload: bytes) -> None:
    """Ignore a frame of an unknown type (RFC 9113 §5.5)."""
    charge_rate_limit(state)


def on_priority(state: ConnectionState, stream: int, _flags: int, payload: bytes) -> None:
    """Handle an HTTP/2 PRIORITY frame.

    The priority is ignored. If the frame declares that a stream depends on itself, that stream is reset.
    """
    charge_rate_limit(state)
    if not stream:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "PRIORITY on stream 0")
    if len(payload) != 5:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "PRIORITY payload is not five bytes")
    if read_u32(payload, 0)[0] & STREAM_MASK != stream:
        return
    call = state.streams.get(stream)
    if call is not None:
        stream_error(state, call, ErrorCode.PROTOCOL_ERROR)
    else:
        state.output.reset_stream(stream, ErrorCode.PROTOCOL_ERROR)


def on_reset(state: ConnectionState, stream: int, _flags: int, payload: bytes) -> None:
    if not stream:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "an RST_STREAM frame must not have stream ID 0")
    if len(payload) != 4:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "RST_STREAM payload is not four bytes")
    call = state.streams.get(stream)
    if call is None and stream & 1 and stream <= state.last_stream:
        # A Go client resets every finished stream. The state table ignores the frame in all final states.
        charge_rate_limit(state)
        return
    if not apply_input(state, stream, StreamInput.RECV_RESET) or call is None:
        return
    state.output.drop(call, StreamState.CLOSED)
    state.output.cancel(call)
    state.lengths.pop(stream, None)
    if stream > state.last_long_lived:
        state.resets.spend(state.now)


def on_settings(state: ConnectionState, stream: int, flags: int, payload: bytes) -> None:
    charge_rate_limit(state)
    if stream:
        raise HTTP2ConnectionError(
            ErrorCode.PROTOCOL_ERROR, f"a SETTINGS frame must use stream 0, but used stream {stream}"
        )
    if flags & ACK:
        if payload:
            raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "a SETTINGS acknowledgement must not have a payload")
        return
    output = state.output
    for name, value in _parameters(payload):
        if name == INITIAL_WINDOW_SIZE and value != output.initial_window:
            woken = output.initial_window_changed(value)
            charge_rate_limit(state, min(woken // RESUMES_PER_TOKEN, MAX_RESUME_COST))
        elif name == MAX_FRAME_SIZE:
            output.max_frame = value
    output.put(SETTINGS_ACK)


def _parameters(payload: bytes) -> list[tuple[int, int]]:
    """Validate all parameters of a SETTINGS frame, and return them in order."""
    if len(payload) % 6:
        raise HTTP2ConnectionError(
            ErrorCode.FRAME_SIZE_ERROR, "the length of a SETTINGS frame is not a multiple of six bytes"
        )
    parameters = list(SETTING.iter_unpack(payload))
    for name, value in parameters:
        if name == ENABLE_PUSH and value > 1:
            raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "ENABLE_PUSH is neither 0 nor 1")
        if name == INITIAL_WINDOW_SIZE and value > MAX_WINDOW:
            raise HTTP2ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "INITIAL_WINDOW_SIZE above 2^31-1")
        if name == MAX_FRAME_SIZE and not MIN_MAX_FRAME <= value <= MAX_MAX_FRAME:
            raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "MAX_FRAME_SIZE out of range")
    return parameters


def on_push_promise(_state: ConnectionState, _stream: int, _flags: int, _payload: bytes) -> None:
    raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "a client must not send PUSH_PROMISE frames")


def on_ping(state: ConnectionState, stream: int, flags: int, payload: bytes) -> None:
    if stream:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "a PING frame must have stream ID 0")
    if len(payload) != 8:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "PING payload is not eight bytes")
    if flags & ACK:
        charge_rate_limit(state)
        if payload == DRAIN_PING:
            drain_acknowledged(state)
        return
    output = state.output
    if not output.acks:
        state.acks_due = state.now + ACK_DELAY
    output.acks += PING_ACK + payload
    if len(output.acks) > _MAX_ACK_BYTES:
        output.acknowledge()
    wrote, output.wrote = output.wrote, False
    if not state.pings.allows(state.now, len(state.streams), wrote):
        raise HTTP2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "too_many_pings")


def on_goaway(state: ConnectionState, stream: int, _flags: int, payload: bytes) -> None:
    """Handle a GOAWAY frame from the client by letting the in-flight streams continue, as gRPC-Go does.

    The client opens no new streams, so the frame needs no action.
    """
    charge_rate_limit(state)
    if stream:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "a GOAWAY frame must have stream ID 0")
    if len(payload) < 8:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "GOAWAY payload is too short")


def on_window_update(state: ConnectionState, stream: int, _flags: int, payload: bytes) -> None:
    if len(payload) != 4:
        raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "WINDOW_UPDATE payload is not four bytes")
    increment = read_u32(payload, 0)[0] & MAX_WINDOW
    if increment < TINY_WINDOW:
        charge_rate_limit(state)
    if not stream:
        if not increment:
            raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "WINDOW_UPDATE of zero")
        state.output.window_update(increment)
        return
    if not apply_input(state, stream, StreamInput.RECV_WINDOW):
        return
    call = state.streams[stream]
    if not increment:
        stream_error(state, call, ErrorCode.PROTOCOL_ERROR)
    elif not state.output.stream_window_update(call, increment):
        stream_error(state, call, ErrorCode.FLOW_CONTROL_ERROR)
