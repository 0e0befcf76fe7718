"""The stream state machine (RFC 9113 §5.1), as a table of transitions by state and received frame.

The table covers only received frames. When the server sends a frame, send_state.py changes the stream's state directly.

This server never uses server push, and needs only the six states below. The RFC's state ``half-closed (local)`` is
omitted on purpose. If the server ends a call while the client is still sending, the server also sends
RST_STREAM(NO_ERROR). Such a stream therefore goes directly from ``open`` to ``reset``.

    idle ──HEADERS──► open ──END_STREAM──► half-closed ──responded──► closed
      │                 └──early response, rejection or stream error──► reset
      └──a higher stream was opened──► skipped

A stream is in the state ``reset`` if the server has reset it. Later frames on the stream are dropped, because the
client may not know about the reset yet. A stream is in the state ``closed`` if the client itself has ended or reset it,
so later frames are an error.

A stream is ``skipped`` if the client never used its ID and has opened a stream with a higher ID.
"""

from __future__ import annotations

from enum import Enum, IntEnum
from typing import Final, NamedTuple

from pyetcd.transport.http2.frames import ErrorCode


class StreamState(IntEnum):
    IDLE = 0
    OPEN = 1
    HALF_CLOSED = 2
    CLOSED = 3
    RESET = 4
    SKIPPED = 5


class StreamInput(IntEnum):
    """The kinds of frames that a stream can receive. The suffix _END means that the END_STREAM flag is set."""

    RECV_HEADERS = 0
    RECV_HEADERS_END = 1
    RECV_DATA = 2
    RECV_DATA_END = 3
    RECV_RESET = 4
    RECV_WINDOW = 5
    RECV_PRIORITY = 6


class FrameEffect(Enum):
    """The effect of a received frame on a stream: a state transition, no change, or an error."""

    MOVE = "move"
    IGNORE = "ignore"
    STREAM_ERROR = "stream error"
    CONNECTION_ERROR = "connection error"


class Outcome(NamedTuple):
    effect: FrameEffect
    state: StreamState
    """The state of the stream after the frame."""
    code: ErrorCode = ErrorCode.NO_ERROR


_S: Final = StreamState
_I: Final = StreamInput
_E: Final = ErrorCode


def _move(state: StreamState) -> Outcome:
    return Outcome(FrameEffect.MOVE, state)


def _stay(state: StreamState) -> Outcome:
    return Outcome(FrameEffect.IGNORE, state)


def _reset(code: ErrorCode) -> Outcome:
    return Outcome(FrameEffect.STREAM_ERROR, _S.RESET, code)


def _fatal(state: StreamState, code: ErrorCode) -> Outcome:
    return Outcome(FrameEffect.CONNECTION_ERROR, state, code)


TABLE: Final[dict[tuple[StreamState, StreamInput], Outcome]] = {
    **{(state, _I.RECV_PRIORITY): _stay(state) for state in _S},
    **{(_S.RESET, given): _stay(_S.RESET) for given in _I},
    #
    (_S.IDLE, _I.RECV_HEADERS): _move(_S.OPEN),
    (_S.IDLE, _I.RECV_HEADERS_END): _move(_S.HALF_CLOSED),
    (_S.IDLE, _I.RECV_DATA): _fatal(_S.IDLE, _E.PROTOCOL_ERROR),
    (_S.IDLE, _I.RECV_DATA_END): _fatal(_S.IDLE, _E.PROTOCOL_ERROR),
    (_S.IDLE, _I.RECV_RESET): _fatal(_S.IDLE, _E.PROTOCOL_ERROR),
    (_S.IDLE, _I.RECV_WINDOW): _fatal(_S.IDLE, _E.PROTOCOL_ERROR),
    #
    (_S.OPEN, _I.RECV_HEADERS): _reset(_E.PROTOCOL_ERROR),  # a second block must be trailers, and those end the stream
    (_S.OPEN, _I.RECV_HEADERS_END): _move(_S.HALF_CLOSED),
    (_S.OPEN, _I.RECV_DATA): _move(_S.OPEN),
    (_S.OPEN, _I.RECV_DATA_END): _move(_S.HALF_CLOSED),
    (_S.OPEN, _I.RECV_RESET): _move(_S.CLOSED),
    (_S.OPEN, _I.RECV_WINDOW): _move(_S.OPEN),
    #
    (_S.HALF_CLOSED, _I.RECV_HEADERS): _reset(_E.STREAM_CLOSED),
    (_S.HALF_CLOSED, _I.RECV_HEADERS_END): _reset(_E.STREAM_CLOSED),
    (_S.HALF_CLOSED, _I.RECV_DATA): _reset(_E.STREAM_CLOSED),
    (_S.HALF_CLOSED, _I.RECV_DATA_END): _reset(_E.STREAM_CLOSED),
    (_S.HALF_CLOSED, _I.RECV_RESET): _move(_S.CLOSED),
    (_S.HALF_CLOSED, _I.RECV_WINDOW): _move(_S.HALF_CLOSED),
    #
    (_S.CLOSED, _I.RECV_HEADERS): _fatal(_S.CLOSED, _E.STREAM_CLOSED),
    (_S.CLOSED, _I.RECV_HEADERS_END): _fatal(_S.CLOSED, _E.STREAM_CLOSED),
    (_S.CLOSED, _I.RECV_DATA): _reset(_E.STREAM_CLOSED),
    (_S.CLOSED, _I.RECV_DATA_END): _reset(_E.STREAM_CLOSED),
    (_S.CLOSED, _I.RECV_RESET): _stay(_S.CLOSED),
    (_S.CLOSED, _I.RECV_WINDOW): _stay(_S.CLOSED),
    #
    (_S.SKIPPED, _I.RECV_HEADERS): _fatal(_S.SKIPPED, _E.PROTOCOL_ERROR),  # stream IDs only increase
    (_S.SKIPPED, _I.RECV_HEADERS_END): _fatal(_S.SKIPPED, _E.PROTOCOL_ERROR),
    (_S.SKIPPED, _I.RECV_DATA): _fatal(_S.SKIPPED, _E.STREAM_CLOSED),
    (_S.SKIPPED, _I.RECV_DATA_END): _fatal(_S.SKIPPED, _E.STREAM_CLOSED),
    (_S.SKIPPED, _I.RECV_RESET): _stay(_S.SKIPPED),
    (_S.SKIPPED, _I.RECV_WINDOW): _stay(_S.SKIPPED),
}
