"""Frames with an invalid payload or stream cause the errors of RFC 9113 §6, which h2spec also checks."""

from __future__ import annotations

import pytest

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.frames import ErrorCode
from tests.transport.http2.peer import WAIT, Raw, headers

PROTOCOL, SIZE, FLOW = ErrorCode.PROTOCOL_ERROR, ErrorCode.FRAME_SIZE_ERROR, ErrorCode.FLOW_CONTROL_ERROR

OF_THE_CONNECTION = {
    "SETTINGS on a stream": (f.frame(f.SETTINGS, 0, 1, b""), PROTOCOL),
    "SETTINGS acknowledged with a payload": (f.frame(f.SETTINGS, f.ACK, 0, bytes(6)), SIZE),
    "SETTINGS cut off": (f.frame(f.SETTINGS, 0, 0, bytes(5)), SIZE),
    "ENABLE_PUSH of 2": (f.settings_frame({f.ENABLE_PUSH: 2}), PROTOCOL),
    "INITIAL_WINDOW_SIZE of 2^31": (f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 31}), FLOW),
    "MAX_FRAME_SIZE below 2^14": (f.settings_frame({f.MAX_FRAME_SIZE: (1 << 14) - 1}), PROTOCOL),
    "MAX_FRAME_SIZE of 2^24": (f.settings_frame({f.MAX_FRAME_SIZE: 1 << 24}), PROTOCOL),
    "PING on a stream": (f.frame(f.PING, 0, 1, bytes(8)), PROTOCOL),
    "PING of seven bytes": (f.frame(f.PING, 0, 0, bytes(7)), SIZE),
    "WINDOW_UPDATE of five bytes": (f.frame(f.WINDOW_UPDATE, 0, 0, bytes(5)), SIZE),
    "WINDOW_UPDATE of zero": (f.frame(f.WINDOW_UPDATE, 0, 0, bytes(4)), PROTOCOL),
    "RST_STREAM on stream 0": (f.frame(f.RST_STREAM, 0, 0, bytes(4)), PROTOCOL),
    "RST_STREAM of three bytes": (f.frame(f.RST_STREAM, 0, 1, bytes(3)), SIZE),
    "GOAWAY on a stream": (f.frame(f.GOAWAY, 0, 1, bytes(8)), PROTOCOL),
    "GOAWAY of seven bytes": (f.frame(f.GOAWAY, 0, 0, bytes(7)), SIZE),
    "PRIORITY on stream 0": (f.frame(f.PRIORITY, 0, 0, bytes(5)), PROTOCOL),
    "PRIORITY of four bytes": (f.frame(f.PRIORITY, 0, 1, bytes(4)), SIZE),
    "PUSH_PROMISE": (f.frame(f.PUSH_PROMISE, 0, 1, bytes(4)), PROTOCOL),
    "CONTINUATION without HEADERS": (f.frame(f.CONTINUATION, f.END_HEADERS, 1, b""), PROTOCOL),
    "DATA on stream 0": (f.frame(f.DATA, 0, 0, b"x"), PROTOCOL),
    "DATA with more padding than payload": (f.frame(f.DATA, f.PADDED, 1, b"\x02x"), PROTOCOL),
    "DATA without its pad length": (f.frame(f.DATA, f.PADDED, 1, b""), SIZE),
    "HEADERS on stream 0": (f.frame(f.HEADERS, f.END_HEADERS, 0, b""), PROTOCOL),
    "HEADERS on an even stream": (f.frame(f.HEADERS, f.END_HEADERS, 4, b""), PROTOCOL),
    "HEADERS too short for their priority": (f.frame(f.HEADERS, f.END_HEADERS | f.PRIORITIZED, 3, bytes(4)), SIZE),
    "another frame inside a header block": (f.frame(f.HEADERS, 0, 3, b"") + f.frame(f.PING, 0, 0, bytes(8)), PROTOCOL),
    "CONTINUATION of another stream": (f.frame(f.HEADERS, 0, 3, b"") + f.frame(f.CONTINUATION, 0, 5, b""), PROTOCOL),
}
OF_THE_STREAM = {
    "WINDOW_UPDATE of zero": (f.frame(f.WINDOW_UPDATE, 0, 1, bytes(4)), PROTOCOL),
    "WINDOW_UPDATE above 2^31-1": (f.window_frame(1, (1 << 31) - 1), FLOW),
    "PRIORITY of a stream that depends on itself": (f.frame(f.PRIORITY, 0, 1, b"\0\0\0\1\0"), PROTOCOL),
}


def with_an_open_call() -> Raw:
    raw = Raw()
    raw.feed(raw.open(1, headers(WAIT)))
    return raw


@pytest.mark.parametrize("name", OF_THE_CONNECTION)
def test_invalid_frame_causes_the_expected_connection_error(name: str) -> None:
    frame, code = OF_THE_CONNECTION[name]
    raw = with_an_open_call()
    raw.feed(frame)
    assert raw.connection.state.closing and (raw.goaway() or (None,))[0] == code


@pytest.mark.parametrize("name", OF_THE_STREAM)
def test_invalid_frame_resets_the_stream_and_keeps_the_connection(name: str) -> None:
    frame, code = OF_THE_STREAM[name]
    raw = with_an_open_call()
    raw.feed(frame)
    assert raw.answers(1) == [("reset", code)] and not raw.connection.state.closing
