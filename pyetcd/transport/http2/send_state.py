"""The sending state of a connection: the peer's flow control windows, pending frames and stream termination.

message_sender.py converts messages to frames.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.transport.http2.call_interface import Call, CallEndHook
from pyetcd.transport.http2.frames import (
    DEFAULT_WINDOW,
    END_STREAM,
    FRAME,
    MAX_WINDOW,
    MIN_MAX_FRAME,
    ErrorCode,
    HTTP2ConnectionError,
    header_frames,
    pack_u32,
    reset_frame,
)
from pyetcd.transport.http2.grpc_method import Inbound, Metadata, Method
from pyetcd.transport.http2.parsed_request_headers import BodyReader, CallPhase, ParsedHeaders
from pyetcd.transport.http2.send_buffer import Piece, SendBuffer, Traffic
from pyetcd.transport.http2.status import OK_BLOCK, OK_FRAME_PREFIX
from pyetcd.transport.http2.stream_states import StreamState

BURST: Final = 512 * 1024
"""The maximum DATA bytes per write (a burst), so that one connection cannot block an event loop iteration."""

MAX_RECENT_RESETS: Final = 1024
"""The number of server-reset streams for which late frames are still dropped."""


def _ignore() -> None:
    """Do nothing. This function replaces the output callback after the connection has closed."""


class Stream(Call):
    """The sending and receiving state of one HTTP/2 stream.

    The subclass GrpcCall initializes the fields, and adds the methods through which a handler responds.
    """

    __slots__ = (
        "credit",
        "headers_sent",
        "message",
        "pending",
        "phase",
        "reader",
        "received",
        "request_headers",
        "send_buffer",
        "state",
        "stream",
    )  # fmt: skip

    deadline: float | None
    open: bool
    inbound: Inbound | None
    on_cancel: Callable[[], None] | None
    on_drain: Callable[[], None] | None
    observed: CallEndHook | None

    stream: int
    """The stream ID."""
    request_headers: ParsedHeaders
    phase: CallPhase
    state: StreamState
    headers_sent: bool
    pending: int
    credit: int
    """The peer's window for this stream minus its SETTINGS_INITIAL_WINDOW_SIZE.

    A change of that setting therefore adjusts all windows without a loop, and can make them negative.
    """
    send_buffer: SendBuffer | None
    received: int
    """The DATA bytes received since the last WINDOW_UPDATE for this stream."""
    reader: BodyReader | None
    message: bytes | None
    """The one request message of a unary or server-streaming call, when it came on the general path."""

    @property
    def metadata(self) -> Metadata:
        return self.request_headers.metadata

    @property
    def method(self) -> Method:
        return self.request_headers.method


class Output:
    """The sending half of an HTTP/2 connection, including its flow control (RFC 9113 §5.2).

    Two connection-wide limits apply to DATA frames. The first limit is the peer's connection window. The second limit
    is BURST, the maximum number of DATA bytes per socket write. ``room`` is what remains of the tighter limit, so the
    hot path has to check and decrease only one number.

    Attributes:
        room: The number of DATA bytes that may still be queued before the next socket write. The value is zero while
            the transport's write buffer is full.
        waiting: The queue of calls that have data to send and are not blocked by their stream window.
        stalled: The calls that have data to send but have used up their stream window.
    """

    __slots__ = (
        "_burst",
        "_granted",
        "_most_credit",
        "_notify",
        "_window",
        "acks",
        "buffered",
        "data_frames",
        "frames",
        "initial_window",
        "max_frame",
        "max_single_frame",
        "must_notify",
        "on_error",
        "peer",
        "recently_reset",
        "room",
        "stalled",
        "streams",
        "traffic",
        "waiting",
        "writable",
        "wrote",
    )  # fmt: skip

    def __init__(
        self, peer: str, traffic: Traffic, notify: Callable[[], None], on_error: Callable[[Exception], None]
    ) -> None:
        self.peer = peer
        self.traffic = traffic
        self.on_error = on_error
        self._notify = notify
        self.must_notify = False
        """Whether new output must trigger the output callback, because no write is scheduled yet."""
        self.streams: dict[int, Stream] = {}
        """Calls whose stream has not ended."""
        self.recently_reset: dict[int, None] = {}
        self.frames: list[Piece] = []
        self.acks = b""
        """Pending PING acknowledgments. They are sent ahead of the next frames."""
        self.data_frames = 0
        """The number of DATA frames sent so far."""
        self.buffered = 0
        """The request and response bytes that are buffered for the client."""
        self.wrote = False
        """True if headers or data were sent since the client's last PING."""
        self.waiting: dict[Stream, None] = {}
        """The calls with data to send, in round-robin order."""
        self.stalled: dict[Stream, None] = {}
        self.max_frame = MIN_MAX_FRAME
        self.initial_window = DEFAULT_WINDOW
        self.max_single_frame = MIN_MAX_FRAME
        """The largest DATA size in bytes that fits both in one frame and in the window of a new stream."""
        self._most_credit = 0
        """An upper bound for the ``credit`` attribute (the extra flow control window) of every call."""
        self.writable = True
        self._window = DEFAULT_WINDOW
        self._burst = BURST
        self._granted = self.room = 0
        self._update_room()

    # -- windows ---------------------------------------------------------------------------------------------------

    def _update_room(self) -> None:
        """Recompute ``room``, the number of DATA bytes that may be queued before the next socket write.

        ``room`` is the smaller of two limits: the connection's flow control window (``_window``) and the space left in
        the next write (``_burst``). ``room`` is 0 while the transport is paused. Call this method whenever a limit
        changes, and whenever the transport pauses or resumes.

        Queuing data reduces only ``room``. Before calling this method, the caller must therefore account for the newly
        queued bytes (``_granted - room``) in ``_window`` and ``_burst``.
        """
        room = self._burst if self._burst < self._window else self._window
        self._granted = self.room = room if room > 0 and self.writable else 0

    def transport_writable(self, writable: bool) -> None:
        """Resume sending if ``writable`` is true, or pause sending if the transport's write buffer is full."""
        used = self._granted - self.room
        self._window -= used
        self._burst -= used
        self.writable = writable
        self._update_room()
        if writable and self.waiting:
            self.notify()

    def new_burst(self) -> None:
        """Reset the budget of DATA frame bytes for the next socket write.

        Call this method each time the buffered output is collected for a socket write.
        """
        self._window -= self._granted - self.room
        self._burst = BURST
        self._update_room()

    def window_update(self, increment: int) -> None:
        """Grow the connection's flow-control window by ``increment`` bytes, in response to a WINDOW_UPDATE frame."""
        used = self._granted - self.room
        self._burst -= used
        self._window += increment - used
        if self._window > MAX_WINDOW:
            raise HTTP2ConnectionError(
                ErrorCode.FLOW_CONTROL_ERROR, "WINDOW_UPDATE raised the connection's flow-control window above 2^31-1"
            )
        self._update_room()

    def stream_window_update(self, call: Stream, increment: int) -> bool:
        """Apply the peer's WINDOW_UPDATE for one stream. Return False if the window would exceed 2^31-1."""
        if self.initial_window + call.credit + increment > MAX_WINDOW:
            return False
        call.credit += increment
        if call.credit > self._most_credit:
            self._most_credit = call.credit
        if call in self.stalled:
            del self.stalled[call]
            self.waiting[call] = None
        return True

    def initial_window_changed(self, size: int) -> int:
        """Apply a new SETTINGS_INITIAL_WINDOW_SIZE to every stream. A window may become negative (RFC 9113 §6.9.2).

        Return the number of calls that were blocked by their stream window and may now try to send again.

        Raises HTTP2ConnectionError if the new size makes the window of a stream exceed 2^31-1 bytes.
        """
        # Each stream stores its window relative to the initial size, so no stream has to be updated. Otherwise, a
        # client could open many streams and then keep the server busy with small SETTINGS frames (CVE-2026-78669).
        grown = size > self.initial_window
        self.initial_window = size
        self.max_single_frame = min(MIN_MAX_FRAME, size)
        if size + self._most_credit > MAX_WINDOW:
            self._most_credit = max((call.credit for call in self.streams.values()), default=0)
            if size + self._most_credit > MAX_WINDOW:
                raise HTTP2ConnectionError(
                    ErrorCode.FLOW_CONTROL_ERROR,
                    "the new INITIAL_WINDOW_SIZE makes a stream window exceed 2^31-1 bytes",
                )
        woken = len(self.stalled) if grown else 0
        if woken:
            self.waiting |= self.stalled
            self.stalled.clear()
        return woken

    # -- frames ----------------------------------------------------------------------------------------------------

    def notify(self) -> None:
        if self.must_notify:
            self.must_notify = False
            self._notify()

    def stop_notifying(self) -> None:
        """Drop the callback that reports new output, so that a closed connection can be freed immediately.

        Call this method after the connection has closed.
        """
        # The callback forms a reference cycle with the connection. Only a full garbage collection is sure to free a
        # cycle, and the server tunes the garbage collector so that full collections almost never run.
        self._notify = _ignore

    def put(self, frame: bytes) -> None:
        """Queue a frame that is not subject to flow control."""
        self.frames.append(frame)
        if self.must_notify:
            self.notify()

    def acknowledge(self) -> None:
        """Put any delayed PING acknowledgments at the front of the next socket write."""
        acks, self.acks = self.acks, b""
        if acks:
            self.frames.insert(0, acks)
            if self.must_notify:
                self.notify()

    # -- stream termination ----------------------------------------------------------------------------------------

    def end(self, call: Stream, block: bytes) -> None:
        """End a call by sending the trailers ``block``. Any buffered response data is sent first."""
        call.open = False
        call.on_cancel = None
        call.phase = CallPhase.GENERAL
        if call.send_buffer:
            call.send_buffer.trailers = block
        else:
            self.close(call, block)

    def close(self, call: Stream, block: bytes) -> None:
        """Send the trailers and close the stream.

        As in gRPC-Go, a client that is still sending also gets RST_STREAM.
        """
        self.waiting.pop(call, None)
        self.streams.pop(call.stream, None)
        call.inbound = None  # break the reference cycle between the call and its handler
        if call.reader is not None:
            self.buffered -= call.reader.buffered
            call.reader = None
        self.wrote = True
        ended = call.state is StreamState.HALF_CLOSED
        call.state = StreamState.CLOSED if ended else StreamState.RESET
        self.send_last_frame(call.stream, block, ended)

    def send_last_frame(self, stream: int, block: bytes, ended: bool) -> None:
        """Send the last frame of a response immediately, with the END_STREAM flag.

        Args:
            stream: The stream ID.
            block: The header block to send. If it is empty, as for a plain HTTP response, an empty DATA frame is sent
                instead.
            ended: Whether the client has finished its request. If false, RST_STREAM(NO_ERROR) is also sent.
        """
        if block is OK_BLOCK:
            self.put(OK_FRAME_PREFIX + pack_u32(stream) + OK_BLOCK)
        else:
            self.put(header_frames(stream, block, True) if block else FRAME.pack(0, END_STREAM, stream))
        if not ended:
            self.reset_stream(stream, ErrorCode.NO_ERROR)

    def reset_stream(self, stream: int, code: int) -> None:
        self.put(reset_frame(stream, code))
        self.remember_reset(stream)

    def remember_reset(self, stream: int) -> None:
        """Record that the server has reset ``stream``, so that later frames on that stream are ignored.

        The client may have sent those frames before it saw the reset.
        """
        recently_reset = self.recently_reset
        recently_reset[stream] = None
        if len(recently_reset) > MAX_RECENT_RESETS:
            del recently_reset[next(iter(recently_reset))]

    def reset(self, call: Stream, code: int) -> None:
        """Abort a call with RST_STREAM and cancel its handler."""
        self.drop(call, StreamState.RESET)
        self.reset_stream(call.stream, code)
        self.cancel(call)

    def drop(self, call: Stream, state: StreamState) -> None:
        """Remove a stream and discard its unsent data."""
        self.streams.pop(call.stream, None)
        self.waiting.pop(call, None)
        self.stalled.pop(call, None)
        send_buffer = call.send_buffer
        if send_buffer is not None:
            self.buffered -= send_buffer.buffered
            call.send_buffer = None
        call.inbound = None
        if call.reader is not None:
            self.buffered -= call.reader.buffered
            call.reader = None
        call.pending = 0
        call.state = state
        call.phase = CallPhase.GENERAL

    def cancel(self, call: Stream, code: int = 1) -> None:
        """Notify the handler, at most once, that the call is canceled.

        ``code`` is the gRPC status that the metrics record for the call. The default, 1, is the status Canceled.
        """
        if not call.open:
            return
        call.open = False
        call.request_headers.method.handled[code] += 1
        if call.observed is not None:
            call.observed.ended(code)
        callback, call.on_cancel = call.on_cancel, None
        call.on_drain = None
        if callback is not None:
            self.guarded(callback)

    def guarded(self, callback: Callable[[], None]) -> None:
        """Call ``callback``, and pass any exception to ``on_error`` instead of letting it close the connection."""
        try:
            callback()
        except Exception as problem:
            self.on_error(problem)
