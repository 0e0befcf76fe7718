"""Handles request DATA frames: padding, the stream window, content-length and message boundaries."""

from __future__ import annotations

from typing import Final

from pyetcd.transport.http2.connection_state import ConnectionState
from pyetcd.transport.http2.frames import (
    END_STREAM,
    ErrorCode,
    HTTP2ConnectionError,
    read_prefix,
    unpadded,
    window_frame,
)
from pyetcd.transport.http2.grpc_framing import GrpcStatusError
from pyetcd.transport.http2.grpc_method import Code, Kind
from pyetcd.transport.http2.parsed_request_headers import CallPhase
from pyetcd.transport.http2.send_state import Stream
from pyetcd.transport.http2.stream_states import StreamInput, StreamState
from pyetcd.transport.http2.streams import (
    apply_input,
    charge_rate_limit,
    end_of_requests,
    handle_overload,
    handler_failed,
    stream_error,
)

_TWO_MESSAGES: Final = "cardinality violation: received multiple request messages for non-client-streaming RPC"


def on_data(state: ConnectionState, stream: int, flags: int, payload: bytes) -> None:
    """Handle a DATA frame that the fast path in connection.py did not handle.

    The caller has already subtracted the frame's size from the connection's receive window.
    """
    if not stream:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "DATA on stream 0")
    data = unpadded(flags, payload)
    ended = bool(flags & END_STREAM)
    if not data and not ended:
        charge_rate_limit(state)
    if not apply_input(state, stream, StreamInput.RECV_DATA_END if ended else StreamInput.RECV_DATA):
        return
    call = state.streams[stream]
    if not _charge_frame(state, call, len(payload), len(data), ended):
        return
    if data and call.open and not (call.message is not None and call.method.kind is Kind.UNARY):
        _read(state, call, data)
    if ended:
        end_of_requests(state, call)


def on_stream_data(state: ConnectionState, call: Stream, flags: int, payload: bytes) -> None:
    """Handle a DATA frame that arrives between two messages of a bidirectional call (CallPhase.STREAM_IDLE).

    This function is a fast path for a frame that contains exactly one message, and for an empty frame with the
    END_STREAM flag. Any other frame is passed to ``on_data``.
    """
    size = len(payload)
    if flags == END_STREAM and not size:
        call.state = StreamState.HALF_CLOSED
        end_of_requests(state, call)
    elif (
        flags
        or size < 5
        or read_prefix(payload, 0) != (0, size - 5)
        or call.received + size > state.settings.stream_window // 2
    ):
        on_data(state, call.stream, flags, payload)
    else:
        call.received += size
        _on_message(state, call, payload[5:])


def _charge_frame(state: ConnectionState, call: Stream, size: int, data_size: int, ended: bool) -> bool:
    """Count a DATA frame against the stream's receive window and content-length.

    Return False if the stream was reset.
    """
    call.received += size
    window = state.settings.stream_window
    if call.received > window:
        stream_error(state, call, ErrorCode.FLOW_CONTROL_ERROR)
        return False
    if not ended and call.received > window // 2:
        state.output.put(window_frame(call.stream, call.received))
        call.received = 0
    remaining = state.lengths.get(call.stream)
    if remaining is not None:
        state.lengths[call.stream] = remaining = remaining - data_size
        if remaining < 0:
            stream_error(state, call, ErrorCode.PROTOCOL_ERROR)
            return False
    return True


def _read(state: ConnectionState, call: Stream, data: bytes) -> None:
    """Split the data of a DATA frame into gRPC messages, and deliver the complete messages to the call."""
    reader = call.reader
    if reader is None:
        reader = call.reader = call.request_headers.new_reader()
        call.phase = CallPhase.GENERAL
    output = state.output
    reader.feed(data)
    output.buffered += len(data)
    try:
        while call.open and (before := reader.buffered):
            try:
                message = reader.next()
            finally:
                output.buffered -= before - reader.buffered
            if message is None:
                break
            _on_message(state, call, message)
    except GrpcStatusError as fault:
        call.abandon(fault.code, fault.text)
    if output.buffered > state.settings.max_buffered:
        handle_overload(state)


def _on_message(state: ConnectionState, call: Stream, message: bytes) -> None:
    """Handle one complete request message.

    The handler of a bidirectional call receives the message immediately. For other calls, the message is stored until
    the handler starts. Raises GrpcStatusError if a server-streaming call receives a second message.
    """
    kind = call.method.kind
    if kind is Kind.BIDI:
        call.method.received += 1
        state.output.traffic.received += len(message)
        if call.inbound is not None:
            try:
                call.inbound.message(message)
            except Exception as problem:
                handler_failed(state, call, problem)
    elif call.message is None:
        call.message = message
        if kind is Kind.UNARY:
            state.complete_calls.append(call)
    elif kind is Kind.SERVER_STREAM:
        raise GrpcStatusError(Code.INTERNAL, _TWO_MESSAGES)
