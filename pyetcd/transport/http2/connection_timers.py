"""Handles the deadlines, keepalive, graceful shutdown and errors of an HTTP/2 connection."""

from __future__ import annotations

from typing import Final

from pyetcd.transport.http2.connection_state import NEVER, ConnectionState
from pyetcd.transport.http2.frames import MAX_WINDOW, ErrorCode, goaway_frame, ping_frame
from pyetcd.transport.http2.grpc_method import Code
from pyetcd.transport.http2.limits import LONG_LIVED_SECONDS
from pyetcd.transport.http2.stream_states import StreamState

DRAIN_PING: Final = b"\x01\x06\x01\x08\x00\x03\x03\x09"
"""gRPC-Go's PING between the two GOAWAYs of a graceful stop."""

_DRAIN_TIMEOUT: Final = 5.0
_KEEPALIVE_PING: Final = bytes(8)
_TICK_PER_STREAM: Final = 2e-6
"""The minimum seconds per stream between deadline scans.

Checking one stream takes about a tenth of this time, so the scans use at most 10% of the event loop.
"""


# -- time --------------------------------------------------------------------------------------------------------------


def deadline(state: ConnectionState, timeout: float) -> float:
    """Return the deadline of a call that times out in ``timeout`` seconds.

    Also ensure that the connection's timers run no later than that deadline.
    """
    timestamp = state.now + timeout
    if timestamp < state.wake_at:
        state.wake_at = timestamp
    return timestamp


def mark_long_lived(state: ConnectionState) -> None:
    """Mark the streams that have been open for at least LONG_LIVED_SECONDS as long-lived.

    The client may reset a long-lived stream without being rate-limited.

    The caller must call this function before parsing any data that arrives at or after the time ``state.aging_at``.
    Each call moves that time to LONG_LIVED_SECONDS from now.
    """
    # Runs are at least LONG_LIVED_SECONDS apart, so the streams that were open at the previous run are old enough. The
    # newer streams were all opened before aging_at, because later data triggers a run before it is parsed. Those
    # streams are therefore also old enough once another LONG_LIVED_SECONDS have passed since aging_at.
    state.last_long_lived = (
        state.last_stream if state.now >= state.aging_at + LONG_LIVED_SECONDS else state.next_long_lived
    )
    state.next_long_lived = state.last_stream
    state.aging_at = state.now + LONG_LIVED_SECONDS


def tick(state: ConnectionState, now: float) -> None:
    """Run the timers that are due: call deadlines, keepalive, the preface timeout and the graceful stop.

    Calling this function early or late is harmless.
    """
    state.now = now
    if state.closing:
        return
    if now >= state.preface_at:
        lost(state)
        return
    if now >= state.drain_at:
        _last_goaway(state)
    if now >= state.ping_at and not _check_keepalive(state):
        lost(state)
        return
    output = state.output
    if now >= state.acks_due or not output.acks:
        output.acknowledge()
        state.acks_due = NEVER
    next_call = _expire(state)
    state.wake_at = min(state.preface_at, state.drain_at, state.ping_at, state.acks_due, next_call)


def _check_keepalive(state: ConnectionState) -> bool:
    """Ping a client that has been idle for ``ping_idle`` seconds. Return False if an earlier ping has timed out."""
    if state.last_read > state.silent_since:
        state.silent_since = state.last_read
        state.pinged = False
        state.ping_at = state.last_read + state.settings.ping_idle
        return True
    if state.pinged:
        return False
    state.pinged = True
    state.ping_at = state.now + state.settings.ping_timeout
    state.output.put(ping_frame(_KEEPALIVE_PING))
    return True


def _expire(state: ConnectionState) -> float:
    """Fail the calls whose deadline has passed, and return the time at which to check the deadlines again."""
    now = state.now
    timed = [call for call in state.streams.values() if call.deadline is not None and call.open]
    earliest = NEVER
    for call in timed:
        timestamp = call.deadline
        assert timestamp is not None
        if timestamp <= now:
            call.abandon(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
        elif timestamp < earliest:
            earliest = timestamp
    return max(earliest, now + len(timed) * _TICK_PER_STREAM)


# -- termination -------------------------------------------------------------------------------------------------------


def fail(state: ConnectionState, code: ErrorCode, debug: str) -> None:
    """Handle a connection error: cancel every call, send GOAWAY and close the connection."""
    _cancel_all(state)
    state.output.put(goaway_frame(max(0, state.last_stream), code, debug.encode()))
    state.closing = True


def lost(state: ConnectionState) -> None:
    """Cancel every RPC, because the connection has closed or is about to close without a GOAWAY frame."""
    state.closing = True
    _cancel_all(state)
    state.output.frames.clear()
    state.output.stop_notifying()


def _cancel_all(state: ConnectionState) -> None:
    output = state.output
    for call in list(state.streams.values()):
        output.drop(call, StreamState.CLOSED)
        output.cancel(call)
    state.complete_calls.clear()


def shut_down(state: ConnectionState, now: float) -> None:
    """Start a graceful stop of the connection, with the same steps as gRPC-Go.

    The server first sends a GOAWAY frame that still allows new streams, followed by a PING frame. When the client
    acknowledges the PING, or after five seconds, the server sends a second GOAWAY with the ID of the last accepted
    stream. The connection closes when all calls have ended.
    """
    state.now = now
    if state.closing or state.drain_at != NEVER or state.draining:
        return
    if state.preface_at != NEVER:
        lost(state)
        return
    state.output.put(goaway_frame(MAX_WINDOW, ErrorCode.NO_ERROR, b"graceful_stop") + ping_frame(DRAIN_PING))
    state.drain_at = now + _DRAIN_TIMEOUT
    state.wake_at = min(state.wake_at, state.drain_at)


def drain_acknowledged(state: ConnectionState) -> None:
    """Send the final GOAWAY frame of a graceful stop, now that the client has received the first GOAWAY frame.

    The first GOAWAY only announces the stop. The final GOAWAY names the last stream that the server will process.
    """
    if state.drain_at != NEVER:
        _last_goaway(state)


def _last_goaway(state: ConnectionState) -> None:
    state.drain_at = NEVER
    state.draining = state.refusing = True
    state.output.put(goaway_frame(max(0, state.last_stream), ErrorCode.NO_ERROR, b"graceful_stop"))
    finish_drain(state)


def finish_drain(state: ConnectionState) -> None:
    """Finish a graceful stop by closing the connection once its last call has ended.

    Pending output is sent before the transport closes.
    """
    if not state.streams:
        state.closing = True
