"""Tracks the states of HTTP/2 streams, starts request handlers and ends requests.

All frame handlers share these functions.
"""

from __future__ import annotations

from typing import Final

from pyetcd.transport.http2.connection_state import ConnectionState
from pyetcd.transport.http2.frames import ErrorCode, HTTP2ConnectionError
from pyetcd.transport.http2.grpc_method import Code, Kind
from pyetcd.transport.http2.parsed_request_headers import CallPhase
from pyetcd.transport.http2.send_state import Stream
from pyetcd.transport.http2.stream_states import TABLE, FrameEffect, StreamInput, StreamState

_NO_MESSAGE: Final = "cardinality violation: received no request message from non-client-streaming RPC"


# -- rules -------------------------------------------------------------------------------------------------------------


def charge_rate_limit(state: ConnectionState, cost: int = 1) -> None:
    """Count a frame against the client's rate limit, which protects the server against frame floods.

    Call this function for a frame that does not help any request make progress. Pass a ``cost`` above 1 to count an
    expensive frame as several frames. Raises HTTP2ConnectionError if the client exceeds the limit.

    The limit rises with each request that the client sends and with each DATA frame that the server sends.
    """
    state.control.spend(state.now, state.last_stream // 2 + state.output.data_frames, cost)


def stream_state(state: ConnectionState, stream: int) -> StreamState:
    """Return the state of a stream ID that has no active call: idle, reset, skipped or closed.

    An ID is skipped if the client never used the ID and has opened a stream with a higher ID.
    """
    if not stream & 1 or stream > state.last_stream:
        return StreamState.IDLE
    if stream in state.output.recently_reset:
        return StreamState.RESET
    if any(stream in gap for gap in state.skipped):
        return StreamState.SKIPPED
    return StreamState.CLOSED


def apply_input(state: ConnectionState, stream: int, stream_input: StreamInput) -> bool:
    """Update a stream's state for a received frame. Return False if the frame must be dropped.

    Raises HTTP2ConnectionError if ``stream_states.TABLE`` classifies the frame as a connection error in the stream's
    current state. A dropped frame counts against the rate limit for control frames, and exceeding that limit also
    raises HTTP2ConnectionError.
    """
    call = state.streams.get(stream)
    outcome = TABLE[call.state if call is not None else stream_state(state, stream), stream_input]
    effect = outcome.effect
    if effect is FrameEffect.MOVE:
        if call is not None:
            call.state = outcome.state
        return True
    charge_rate_limit(state)
    if effect is FrameEffect.STREAM_ERROR:
        if call is not None:
            stream_error(state, call, outcome.code)
        else:
            state.output.reset_stream(stream, outcome.code)
    elif effect is FrameEffect.CONNECTION_ERROR:
        raise HTTP2ConnectionError(
            outcome.code, f"the event {stream_input.name} is not allowed in stream state {outcome.state.name}"
        )
    return False


def stream_error(state: ConnectionState, call: Stream, code: ErrorCode) -> None:
    """Reset a stream because of a client error.

    The reset counts against the same rate limit as the resets that the client sends.
    """
    state.output.reset(call, code)
    state.lengths.pop(call.stream, None)
    state.resets.spend(state.now)


def handle_overload(state: ConnectionState) -> None:
    """Start refusing new calls, because the connection has buffered more data than its limit allows.

    If the buffered data exceeds twice the limit, close the connection instead.
    """
    state.refusing = True
    if state.output.buffered > 2 * state.settings.max_buffered:
        raise HTTP2ConnectionError(
            ErrorCode.ENHANCE_YOUR_CALM, "the server has buffered too much unsent data for this connection"
        )


# -- handlers ----------------------------------------------------------------------------------------------------------


def handler_failed(state: ConnectionState, call: Stream, problem: Exception) -> None:
    """Fail a call whose handler raised an exception, so that its client does not wait forever."""
    call.abandon(Code.INTERNAL, "internal error")
    state.on_error(problem)


def open_stream(state: ConnectionState, call: Stream) -> None:
    """Start the handler of a bidirectional call. The handler receives the messages as they arrive."""
    method = call.request_headers.method
    method.started += 1
    try:
        call.inbound = call.request_headers.handler.start(call)
    except Exception as problem:
        handler_failed(state, call, problem)


def start(state: ConnectionState, call: Stream) -> None:
    """Start the handler of a unary or server-streaming call."""
    message = call.message
    if not call.open or message is None:
        return
    headers = call.request_headers
    headers.method.started += 1
    headers.method.received += 1
    state.output.traffic.received += len(message)
    if call.state is StreamState.HALF_CLOSED and not headers.compress:
        call.phase = CallPhase.MESSAGE_COMPLETE
    try:
        headers.handler.start(call, message)
    except Exception as problem:
        handler_failed(state, call, problem)


def end_of_requests(state: ConnectionState, call: Stream) -> None:
    """Handle END_STREAM from the client, which means that no more request messages follow.

    If the stream ends inside the body of a message, the call fails with "unexpected EOF". If the stream ends inside the
    five-byte prefix of a message, the incomplete prefix is ignored. gRPC-Go behaves in the same way.
    """
    if state.lengths.pop(call.stream, 0):
        stream_error(state, call, ErrorCode.PROTOCOL_ERROR)
        return
    if not call.open:
        return
    truncated = call.reader is not None and call.reader.has_partial_message
    kind = call.method.kind
    if kind is Kind.UNARY:
        if call.message is None:
            call.abandon(Code.UNKNOWN, "unexpected EOF" if truncated else "EOF")
    elif truncated:
        call.abandon(Code.INTERNAL, "unexpected EOF")
    elif kind is Kind.SERVER_STREAM:
        if call.message is None:
            call.abandon(Code.INTERNAL, _NO_MESSAGE)
        else:
            start(state, call)
    elif call.inbound is not None:
        call.phase = CallPhase.GENERAL
        try:
            call.inbound.half_close()
        except Exception as problem:
            handler_failed(state, call, problem)
