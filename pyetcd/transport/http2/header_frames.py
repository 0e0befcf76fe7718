"""Handles the request headers that the fast path in connection.py cannot handle.

This module assembles and validates header blocks, and starts an RPC for each accepted request.
"""

from __future__ import annotations

from typing import Final

from pyetcd.transport.http2.connection_state import ConnectionState
from pyetcd.transport.http2.connection_timers import deadline
from pyetcd.transport.http2.frames import (
    CONTINUATION,
    END_HEADERS,
    END_STREAM,
    STREAM_MASK,
    ErrorCode,
    HTTP2ConnectionError,
    header_fragment,
)
from pyetcd.transport.http2.grpc_call import GrpcCall
from pyetcd.transport.http2.grpc_method import Code, Kind
from pyetcd.transport.http2.header_assembly import BlockAssembly
from pyetcd.transport.http2.method_lookup import MalformedRequest, check_trailers
from pyetcd.transport.http2.parsed_request_headers import CallPhase, ParsedHeaders
from pyetcd.transport.http2.status import trailer_block
from pyetcd.transport.http2.stream_states import StreamInput, StreamState
from pyetcd.transport.http2.streams import apply_input, end_of_requests, open_stream, stream_error

_MAX_GAPS: Final = 64
_LARGE_HEADER_BYTES: Final = 64 * 1024
_DEADLINE: Final = trailer_block(Code.DEADLINE_EXCEEDED, "context deadline exceeded")


def on_headers(state: ConnectionState, stream: int, flags: int, payload: bytes) -> None:
    if not stream:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "a HEADERS frame must not have stream ID 0")
    if flags & ~END_STREAM == END_HEADERS:
        _on_block(state, stream, flags, payload, False)
        return
    fragment, self_dependent = header_fragment(stream, flags, payload)
    if flags & END_HEADERS:
        _on_block(state, stream, flags, fragment, self_dependent)
        return
    limit = state.settings.max_header_list
    state.assembly = BlockAssembly(stream, flags, fragment, limit, self_dependent)


def on_continuation(
    state: ConnectionState, assembly: BlockAssembly, kind: int, stream: int, flags: int, payload: bytes
) -> None:
    """Handle any frame that arrives while a header block is being assembled."""
    if kind != CONTINUATION:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "a header block was interrupted by another frame")
    block = assembly.add(stream & STREAM_MASK, flags, payload)
    if block is not None:
        state.assembly = None
        _on_block(state, stream & STREAM_MASK, assembly.flags, block, assembly.self_dependent)


def on_stray_continuation(_state: ConnectionState, _stream: int, _flags: int, _payload: bytes) -> None:
    raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "CONTINUATION without HEADERS")


def _on_block(state: ConnectionState, stream: int, flags: int, block: bytes, self_dependent: bool) -> None:
    """Handle a complete header block.

    The block opens a new stream if its stream ID is higher than all earlier IDs. Any other block belongs to a stream
    that is already open, was closed or was never used.
    """
    ended = bool(flags & END_STREAM)
    if not stream & 1:
        raise HTTP2ConnectionError(
            ErrorCode.PROTOCOL_ERROR, "the client opened a stream with an even ID, but client stream IDs must be odd"
        )
    if stream <= state.last_stream:
        _on_late_block(state, stream, ended, block)
        return
    headers, timeout = state.header_cache.resolve_block(block)
    _record_stream_id(state, stream)
    output = state.output
    if self_dependent:
        output.reset_stream(stream, ErrorCode.PROTOCOL_ERROR)
    elif headers.reset is not None:
        output.reset_stream(stream, headers.reset)
    elif headers.abort is not None:
        output.send_last_frame(stream, headers.abort, ended)
    elif state.draining:
        # Above the GOAWAY's last stream ID, so the client knows that it was not processed.
        output.remember_reset(stream)
    elif (state.refusing and _must_refuse(state)) or not _headers_fit(state, stream, len(block)):
        output.reset_stream(stream, ErrorCode.REFUSED_STREAM)
    elif timeout is not None and timeout <= 0:
        output.send_last_frame(stream, headers.trailers_only_prefix + _DEADLINE, ended)
    else:
        _open(state, stream, headers, timeout, ended)


def _record_stream_id(state: ConnectionState, stream: int) -> None:
    """Record ``stream`` as the highest stream ID that the client has opened, and record any skipped IDs.

    Stream IDs only increase, so a skipped ID can never be used (RFC 9113 §5.1.1).
    """
    expected = state.last_stream + 2
    if stream > expected:
        gaps = state.skipped
        gaps.append(range(expected, stream, 2))
        if len(gaps) > _MAX_GAPS:
            del gaps[0]
    state.last_stream = stream


def _must_refuse(state: ConnectionState) -> bool:
    """Return whether to refuse a new stream because the connection has too many streams or too much buffered data.

    Call this function only if ``state.refusing`` is set, which means that a limit was reached earlier. The function
    clears that flag if the connection is within both limits again.
    """
    state.refusing = len(state.streams) >= state.max_streams or state.output.buffered > state.settings.max_buffered
    return state.refusing


def _headers_fit(state: ConnectionState, stream: int, size: int) -> bool:
    """Return whether request headers of ``size`` bytes fit within the connection's memory limit.

    The headers of a request stay in memory until its call ends.
    """
    if size <= _LARGE_HEADER_BYTES:
        return True
    heavy = {known: held for known, held in state.large_headers.items() if known in state.streams}
    state.large_headers = heavy
    if sum(heavy.values()) + size > state.settings.max_buffered:
        return False
    heavy[stream] = size
    return True


def _open(state: ConnectionState, stream: int, headers: ParsedHeaders, timeout: float | None, ended: bool) -> None:
    call = GrpcCall(state.output, stream, headers, None if timeout is None else deadline(state, timeout))
    state.streams[stream] = call
    if len(state.streams) >= state.max_streams:
        state.refusing = True
    if headers.content_length is not None:
        _record_content_length(state, stream, headers.content_length)
    if ended:
        call.state = StreamState.HALF_CLOSED
        call.phase = CallPhase.GENERAL
        if headers.content_length:
            stream_error(state, call, ErrorCode.PROTOCOL_ERROR)
            return
    if headers.rejection is not None:
        call.message = b""  # the request body is ignored
        state.complete_calls.append(call)
    elif headers.method.kind is Kind.BIDI:
        open_stream(state, call)
    if ended:
        state.resolver.ended_with_headers(call)


def _record_content_length(state: ConnectionState, stream: int, length: int) -> None:
    """Record a stream's content-length in ``state.lengths``.

    This function also removes the entries of closed streams once too many have accumulated. Such an entry is left
    behind if a stream closes before its whole body has arrived.
    """
    lengths = state.lengths
    lengths[stream] = length
    if len(lengths) > 64 + 2 * len(state.streams):
        state.lengths = {known: remaining for known, remaining in lengths.items() if known in state.streams}


def _on_late_block(state: ConnectionState, stream: int, ended: bool, block: bytes) -> None:
    """Handle a header block for a stream that was opened earlier.

    If the stream is still open, the block contains the request trailers. Otherwise, the table in stream_states.py
    determines whether the block is ignored or is an error.
    """
    fields = state.header_cache.decode(block)
    if not apply_input(state, stream, StreamInput.RECV_HEADERS_END if ended else StreamInput.RECV_HEADERS):
        return
    call = state.streams[stream]
    try:
        check_trailers(fields, state.settings.max_header_list)
    except MalformedRequest as problem:
        stream_error(state, call, problem.code)
        return
    end_of_requests(state, call)
