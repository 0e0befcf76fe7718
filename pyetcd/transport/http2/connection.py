"""One HTTP/2 connection of a gRPC server. The connection parses incoming bytes, starts calls and produces output.

``Connection.receive`` parses frames directly from the received bytes. Two fast paths handle nearly all traffic: a
HEADERS frame whose header block is cached, and a DATA frame that contains exactly one message. Every other frame is
passed to the handler function for its frame type. A protocol violation raises HTTP2ConnectionError, which this module
catches and reports to the client in a GOAWAY frame.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from pyetcd.transport.http2 import connection_timers
from pyetcd.transport.http2.connection_state import NEVER, ConnectionState
from pyetcd.transport.http2.control_frames import (
    PROBE_SIZE,
    on_goaway,
    on_ping,
    on_priority,
    on_probe,
    on_push_promise,
    on_reset,
    on_settings,
    on_unknown,
    on_window_update,
)
from pyetcd.transport.http2.data_frames import on_data, on_stream_data
from pyetcd.transport.http2.frames import (
    ACK,
    CONTINUATION,
    DATA,
    DEFAULT_WINDOW,
    END_HEADERS,
    END_STREAM,
    FRAME_HEADER_SIZE,
    GOAWAY,
    HEADERS,
    INITIAL_WINDOW_SIZE,
    MAX_CONCURRENT_STREAMS,
    MAX_FRAME_SIZE,
    MAX_HEADER_LIST_SIZE,
    MIN_MAX_FRAME,
    PING,
    PREFACE,
    PRIORITY,
    PUSH_PROMISE,
    RST_STREAM,
    SETTINGS,
    STREAM_MASK,
    WINDOW_UPDATE,
    ErrorCode,
    HTTP2ConnectionError,
    read_frame_header,
    read_prefix,
    settings_frame,
    window_frame,
)
from pyetcd.transport.http2.grpc_call import GrpcCall
from pyetcd.transport.http2.grpc_method import Router
from pyetcd.transport.http2.header_frames import on_continuation, on_headers, on_stray_continuation
from pyetcd.transport.http2.limits import (
    LARGEST_HEADER_LIST,
    MAX_UNSENT_FRAMES,
    UNLIMITED_STREAMS,
    ConnectionSettings,
)
from pyetcd.transport.http2.message_sender import take_output
from pyetcd.transport.http2.method_lookup import RequestResolver
from pyetcd.transport.http2.parsed_request_headers import CallPhase
from pyetcd.transport.http2.send_buffer import Piece, Traffic
from pyetcd.transport.http2.send_state import Output
from pyetcd.transport.http2.stream_states import StreamState
from pyetcd.transport.http2.streams import handle_overload, handler_failed, open_stream, start

_LARGEST_WORD: Final = MIN_MAX_FRAME << 8 | 0xFF
_WINDOW_WORD: Final = 4 << 8 | WINDOW_UPDATE
_HALF_CLOSED: Final = StreamState.HALF_CLOSED
_AWAITING_MESSAGE: Final = CallPhase.AWAITING_MESSAGE
_MESSAGE_COMPLETE: Final = CallPhase.MESSAGE_COMPLETE
_STREAM_IDLE: Final = CallPhase.STREAM_IDLE

_HANDLERS: Final[dict[int, Callable[[ConnectionState, int, int, bytes], None]]] = {
    PRIORITY: on_priority,
    RST_STREAM: on_reset,
    SETTINGS: on_settings,
    PUSH_PROMISE: on_push_promise,
    PING: on_ping,
    GOAWAY: on_goaway,
    WINDOW_UPDATE: on_window_update,
    CONTINUATION: on_stray_continuation,
}


def _raise(problem: Exception) -> None:
    raise problem


class Connection:
    """The server side of one HTTP/2 connection.

    The class does no I/O and reads no clock. The caller passes incoming bytes to ``receive``, and gets outgoing bytes
    from ``take_output``. The attribute ``output`` holds the data that is waiting to be sent. To run the connection's
    timers, the caller must call ``tick`` at the time ``state.wake_at``.

    Args:
        now: The caller's monotonic time in seconds.
        on_output: Called when the connection goes from having no output to having output. It is not called during
            ``receive``.
        on_error: Receives the exceptions that handlers raise. By default, the exceptions are raised again.
        traffic: Counters for received and sent bytes. Several connections may share the counters.
        resolver: Validates request headers and looks up their method. Several connections may share a resolver. By
            default, a resolver is created from ``router``.
    """

    __slots__ = ("__weakref__", "output", "state")

    def __init__(
        self,
        router: Router,
        settings: ConnectionSettings | None = None,
        *,
        now: float,
        peer: str = "",
        on_output: Callable[[Connection], None] = lambda _connection: None,
        on_error: Callable[[Exception], None] = _raise,
        traffic: Traffic | None = None,
        resolver: RequestResolver | None = None,
    ) -> None:
        settings = settings or ConnectionSettings()
        self.output = Output(peer, traffic or Traffic(), partial(on_output, self), on_error)
        resolver = resolver or RequestResolver(router, settings)
        self.state = ConnectionState(settings, resolver, now, self.output, on_error)
        self._send_settings(settings)

    def _send_settings(self, settings: ConnectionSettings) -> None:
        values = {MAX_FRAME_SIZE: MIN_MAX_FRAME}
        if settings.max_concurrent_streams != UNLIMITED_STREAMS:
            values[MAX_CONCURRENT_STREAMS] = settings.max_concurrent_streams
        values[INITIAL_WINDOW_SIZE] = settings.stream_window
        if settings.max_header_list != LARGEST_HEADER_LIST:
            values[MAX_HEADER_LIST_SIZE] = settings.max_header_list
        self.output.put(settings_frame(values))
        if settings.connection_window > DEFAULT_WINDOW:
            self.output.put(window_frame(0, settings.connection_window - DEFAULT_WINDOW))

    def take_output(self) -> bytes | list[Piece]:
        """Remove and return the bytes to write to the socket.

        The result is normally one byte string. While a large response is being sent, the result can be a list of byte
        strings instead. One result contains at most ``send_state.BURST`` bytes of response data.
        """
        data = take_output(self.output)
        if self.state.draining:
            connection_timers.finish_drain(self.state)
        return data

    def transport_writable(self, writable: bool) -> None:
        """Tell the connection whether the socket can accept more data. If ``writable`` is false, sending is paused.

        While sending is paused, response data is buffered and counted in each call's ``pending`` attribute.
        """
        self.output.transport_writable(writable)

    def tick(self, now: float) -> None:
        """Run the timers that are due at the time ``now``.

        The next timer is due at ``state.wake_at``, so call this method at that time. Calling too early is harmless, and
        calling too late only delays the timers.
        """
        connection_timers.tick(self.state, now)

    def shut_down(self, now: float) -> None:
        """Start a graceful stop. ``state.closing`` is set once the in-flight calls have ended."""
        connection_timers.shut_down(self.state, now)

    def lost(self) -> None:
        """Cancel every call, because the transport has closed."""
        connection_timers.lost(self.state)

    def receive(self, data: bytes, now: float) -> None:
        """Parse received bytes and start calls. Afterward, the caller should call ``take_output`` to get any output."""
        state = self.state
        state.now = state.last_read = now
        if state.closing:
            return
        if now >= state.aging_at:
            connection_timers.mark_long_lived(state)
        output = state.output
        must_notify, output.must_notify = output.must_notify, False
        try:
            if output.buffered > state.settings.max_buffered:
                handle_overload(state)
            if not output.writable and len(output.frames) > MAX_UNSENT_FRAMES:
                raise HTTP2ConnectionError(
                    ErrorCode.ENHANCE_YOUR_CALM,
                    "the client keeps sending frames without reading the server's responses",
                )
            state.rest = _parse(state, state.rest + data if state.rest else data)
            if state.complete_calls:
                _start_complete(state)
            if output.acks:
                _acknowledge_pings(state)
        except HTTP2ConnectionError as fault:
            connection_timers.fail(state, fault.code, fault.debug)
        output.must_notify = must_notify and not (output.frames or (output.waiting and output.room > 0))
        if state.draining:
            connection_timers.finish_drain(state)


def _parse(state: ConnectionState, buffer: bytes) -> bytes:
    """Handle every complete frame in the buffer, and return the remaining bytes."""
    if not state.has_preface:
        if not _read_preface(state, buffer):
            return buffer
        buffer = buffer[len(PREFACE) :]
    position = 0
    size = len(buffer)
    streams = state.streams
    blocks = state.header_cache.blocks
    output = state.output
    traffic = output.traffic
    half_window = state.settings.connection_window // 2
    while size - position >= FRAME_HEADER_SIZE:
        word, flags, stream = read_frame_header(buffer, position)
        if word > _LARGEST_WORD:
            raise HTTP2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "frame above MAX_FRAME_SIZE")
        start_at = position + FRAME_HEADER_SIZE
        end = start_at + (word >> 8)
        if end > size:
            break
        position = end
        kind = word & 0xFF
        if state.assembly is not None:
            on_continuation(state, state.assembly, kind, stream, flags, buffer[start_at:end])
        elif kind == DATA:
            state.window -= end - start_at
            if state.window < half_window:
                _replenish_window(state)
            call = streams.get(stream)
            if (
                call is not None
                and flags == END_STREAM
                and call.phase is _AWAITING_MESSAGE
                and end - start_at >= 5
                and read_prefix(buffer, start_at) == (0, end - start_at - 5)
            ):
                call.phase = _MESSAGE_COMPLETE
                call.state = _HALF_CLOSED
                headers = call.request_headers
                method = headers.method
                method.started += 1
                method.received += 1
                traffic.received += end - start_at - 5
                try:
                    headers.handler.start(call, buffer[start_at + 5 : end])
                except Exception as problem:
                    handler_failed(state, call, problem)
            elif call is not None and call.phase is _STREAM_IDLE:
                on_stream_data(state, call, flags, buffer[start_at:end])
            else:
                on_data(state, stream & STREAM_MASK, flags, buffer[start_at:end])
        elif kind == HEADERS:
            block = buffer[start_at:end]
            if (
                flags == END_HEADERS
                and (cached_headers := blocks.get(block)) is not None
                and stream == state.last_stream + 2
                and cached_headers.fast_path
                and not state.refusing
            ):
                state.last_stream = stream
                timeout = cached_headers.timeout
                if timeout is not None:
                    timeout = connection_timers.deadline(state, timeout)
                streams[stream] = call = GrpcCall(output, stream, cached_headers, timeout)
                if len(streams) >= state.max_streams:
                    state.refusing = True
                if call.phase is _STREAM_IDLE:
                    open_stream(state, call)
            else:
                on_headers(state, stream & STREAM_MASK, flags, block)
        elif word == _WINDOW_WORD and on_probe(state, buffer, start_at - FRAME_HEADER_SIZE):
            position = start_at - FRAME_HEADER_SIZE + PROBE_SIZE
        else:
            _HANDLERS.get(kind, on_unknown)(state, stream & STREAM_MASK, flags, buffer[start_at:end])
    return buffer[position:]


def _read_preface(state: ConnectionState, buffer: bytes) -> bool:
    """Return whether ``buffer`` has the HTTP/2 connection preface and the header of the client's first SETTINGS frame.

    Raises HTTP2ConnectionError if the client has sent anything else.
    """
    if not buffer.startswith(PREFACE[: len(buffer)]):
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "bogus greeting")
    if len(buffer) < len(PREFACE) + FRAME_HEADER_SIZE:
        return False
    word, flags, _stream = read_frame_header(buffer, len(PREFACE))
    if word & 0xFF != SETTINGS or flags & ACK:
        raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "first frame is not SETTINGS")
    state.has_preface = True
    state.preface_at = NEVER
    state.wake_at = state.ping_at
    return True


def _replenish_window(state: ConnectionState) -> None:
    """Restore the connection's receive window to its full size with a WINDOW_UPDATE frame (RFC 9113 §6.9).

    Call this function when the client has used half of the window.
    """
    whole = state.settings.connection_window
    if state.window < 0:
        raise HTTP2ConnectionError(
            ErrorCode.FLOW_CONTROL_ERROR, "the client sent more data than the connection's flow-control window allows"
        )
    state.output.put(window_frame(0, whole - state.window))
    state.window = whole


def _acknowledge_pings(state: ConnectionState) -> None:
    """Acknowledge the PING frames that have been received.

    A client often sends a PING together with a request. If the server has not responded to the newest request yet, the
    acknowledgments are delayed briefly. The acknowledgments and the response can then be sent in one socket write.
    """
    call = state.streams.get(state.last_stream)
    if call is None or call.phase is not _MESSAGE_COMPLETE:
        state.output.acknowledge()
    elif state.acks_due < state.wake_at:
        state.wake_at = state.acks_due


def _start_complete(state: ConnectionState) -> None:
    """Start the unary calls whose request message has arrived, even if the client has not ended the stream.

    If a call's headers were rejected, for example because the method is unknown, fail that call instead of starting it.

    The caller must parse all received bytes before calling this function, as gRPC-Go does. Otherwise, a call could
    start before the server has seen an END_STREAM flag that has already arrived.
    """
    whole, state.complete_calls = state.complete_calls, []
    for call in whole:
        rejection = call.request_headers.rejection
        if rejection is None:
            start(state, call)
        else:
            call.abandon(*rejection)
