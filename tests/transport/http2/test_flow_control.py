"""Send-side and receive-side windows (RFC 9113 §5.2, §6.9)."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.http2.message_sender import LOW_WATER
from pyetcd.transport.http2.send_state import BURST
from tests.transport.http2.peer import ECHO, ROPE, UNARY, WAIT, Raw, has_output, headers, message


def sent_data(raw: Raw, stream: int) -> bytes:
    return b"".join(payload for kind, payload in raw.answers(stream) if kind == "data")


def test_response_waits_for_the_stream_flow_control_window() -> None:
    raw = Raw()
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 4}))
    raw.feed(raw.call(1, b"0123456789"))
    assert sent_data(raw, 1) == message(b"0123456789")[:4]
    raw.feed(f.window_frame(1, 3))
    assert sent_data(raw, 1) == message(b"0123456789")[:7]
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 100}))
    assert sent_data(raw, 1) == message(b"0123456789")
    assert raw.answers(1)[-1][0] == "headers end"


def test_sending_pauses_while_the_flow_control_window_is_negative() -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(ECHO)))
    call = raw.connection.state.streams[1]
    call.send(b"x" * 1000)
    raw.take()
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 5}))
    call.send(b"y" * 10)
    assert raw.take() == [] and call.pending == 15
    raw.feed(f.window_frame(1, 1000))
    assert call.pending == 15
    raw.feed(f.window_frame(1, 9))
    assert call.pending == 6
    raw.feed(f.window_frame(1, 100))
    assert call.pending == 0
    assert sent_data(raw, 1) == message(b"x" * 1000) + message(b"y" * 10)


def test_connection_window_is_shared_fairly_between_streams() -> None:
    raw = Raw()
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 20}))
    for stream in (1, 3, 5):
        raw.feed(raw.open(stream, headers(ECHO)))
    for stream in (1, 3, 5):
        raw.connection.state.streams[stream].send(bytes(200_000))
    raw.take()
    assert sum(len(sent_data(raw, stream)) for stream in (1, 3, 5)) == 65_535
    raw.sent.clear()
    raw.feed(f.window_frame(0, 300_000))
    shares = [len(sent_data(raw, stream)) for stream in (1, 3, 5)]
    assert sum(shares) == 300_000 and min(shares) > 0
    raw.feed(f.window_frame(0, 1 << 20))
    assert all(raw.connection.state.streams[stream].pending == 0 for stream in (1, 3, 5))


def test_small_response_is_not_blocked_by_a_large_response_on_another_stream() -> None:
    """The connection window opens by less than one slice at a time, and each increment goes to the next stream."""
    raw = Raw()
    raw.router.rope_size = 10_000_000
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 30}), raw.call(1, fields=headers(ROPE)))
    raw.feed(raw.call(3, b"small"))
    assert sent_data(raw, 3) == b""
    raw.feed(f.window_frame(0, 60_000))
    raw.feed(f.window_frame(0, 60_000))
    assert ("data", message(b"small")) in raw.answers(3)


def test_large_response_is_split_into_data_frames_of_the_maximum_size_that_the_peer_allows() -> None:
    raw = Raw()
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 20}), f.window_frame(0, 1 << 20))
    raw.feed(raw.call(1, fields=headers(WAIT)), raw.call(3, fields=headers(WAIT)))
    raw.router.waiting[0].reply(bytes(100_000))
    raw.take()
    assert max(len(payload) for kind, payload in raw.answers(1) if kind == "data") == f.MIN_MAX_FRAME
    raw.feed(f.settings_frame({f.MAX_FRAME_SIZE: 40_000}))
    raw.router.waiting[1].reply(bytes(100_000))
    raw.take()
    assert max(len(payload) for kind, payload in raw.answers(3) if kind == "data") == 40_000


def test_drain_callback_runs_when_pending_data_falls_below_the_low_water_mark() -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(ECHO)))
    call = raw.connection.state.streams[1]
    drained: list[int] = []
    call.on_drain = lambda: drained.append(call.pending)
    call.send(bytes(200_000))
    raw.take()
    assert call.pending > LOW_WATER and drained == []
    raw.feed(f.window_frame(0, 1 << 20), f.window_frame(1, 100_000))
    assert drained == []
    raw.feed(f.window_frame(1, 100_000))
    assert drained == [0]


def test_rpc_fails_if_its_drain_callback_raises_an_exception() -> None:
    errors: list[Exception] = []
    raw = Raw(on_error=errors.append)
    raw.feed(raw.open(1, headers(ECHO)))
    call = raw.connection.state.streams[1]
    cancelled: list[bool] = []
    call.on_drain = lambda: [][0]
    call.on_cancel = lambda: cancelled.append(True)
    call.send(bytes(200_000))
    raw.take()
    raw.feed(f.window_frame(0, 1 << 20), f.window_frame(1, 200_000))
    assert not call.open and cancelled == [True] and call.method.handled[13] == 1
    assert [type(error) for error in errors] == [IndexError]


def test_response_iterator_is_not_consumed_while_the_send_buffer_is_full() -> None:
    raw = Raw()
    raw.router.rope_size = 2_000_000
    raw.feed(f.settings_frame({f.INITIAL_WINDOW_SIZE: 1 << 30}), f.window_frame(0, 1 << 30))
    raw.connection.transport_writable(False)
    raw.connection.receive(raw.call(1, fields=headers(ROPE)), 0.0)
    assert [kind for kind, _, _, _ in raw.take()] == [f.HEADERS]
    assert raw.router.pulled == 0
    raw.connection.transport_writable(True)
    first = raw.connection.take_output()
    assert raw.router.pulled <= BURST + 100_000
    assert len(first if isinstance(first, bytes) else b"".join(first)) <= BURST + 1000
    assert has_output(raw.connection)


def test_responses_count_toward_the_memory_limit_even_before_their_bytes_are_generated() -> None:
    raw = Raw(ConnectionSettings(max_buffered=1_000_000))
    raw.router.rope_size = 300_000
    for stream in range(1, 13, 2):
        raw.feed(raw.call(stream, fields=headers(ROPE)))
    assert raw.answers(11) == [("reset", f.ErrorCode.REFUSED_STREAM)] and raw.answers(1)
    raw.feed(*[f.window_frame(stream, 1 << 20) for stream in (0, 0, 1, 3, 5, 7, 9)])
    while raw.take():
        pass
    assert raw.connection.output.buffered == 0


def test_window_update_is_sent_only_after_half_of_the_receive_window_has_been_consumed() -> None:
    settings = ConnectionSettings(stream_window=100_000, connection_window=400_000)
    raw = Raw(settings)
    raw.feed(raw.open(1, headers(UNARY)))
    for _ in range(7):
        raw.feed(f.frame(f.DATA, 0, 1, (message(bytes(200_000)) + bytes(10))[:10_000]))
    updates = [(stream, f.U32.unpack(payload)[0]) for kind, _, stream, payload in raw.sent if kind == f.WINDOW_UPDATE]
    assert updates == [(1, 60_000)]


def test_exceeding_the_stream_window_is_a_stream_error() -> None:
    raw = Raw(ConnectionSettings(stream_window=70_000))
    raw.feed(raw.open(1, headers(ECHO)), raw.open(3, headers(ECHO)))
    raw.connection.state.streams[1].received = 69_990
    raw.feed(f.frame(f.DATA, 0, 1, bytes(11)))
    assert raw.answers(1)[-1] == ("reset", f.ErrorCode.FLOW_CONTROL_ERROR)
    assert 3 in raw.connection.state.streams and raw.goaway() is None


def test_exceeding_the_connection_window_is_a_connection_error() -> None:
    raw = Raw()
    raw.connection.state.window = 10
    raw.feed(raw.open(1, headers(ECHO)), f.frame(f.DATA, 0, 1, bytes(11)))
    goaway = raw.goaway()
    assert goaway is not None and goaway[0] == f.ErrorCode.FLOW_CONTROL_ERROR


steps = st.lists(
    st.tuples(st.sampled_from(["stream", "connection", "initial", "send", "writable", "take"]), st.integers(1, 40_000)),
    max_size=40,
)


@given(steps)
def test_sent_data_never_exceeds_the_granted_windows(script: list[tuple[str, int]]) -> None:
    """A reference model tracks the windows. After the windows are fully opened, all data must arrive in order."""
    raw = Raw()
    raw.feed(raw.open(1, headers(ECHO)))
    call = raw.connection.state.streams[1]
    initial, stream_granted, connection_granted = 65_535, 0, 65_535
    expected = b""
    for step, amount in script:
        if step == "stream":
            raw.feed(f.window_frame(1, amount))
            stream_granted += amount
        elif step == "connection":
            raw.feed(f.window_frame(0, amount))
            connection_granted += amount
        elif step == "initial":
            initial = amount
            raw.connection.receive(f.settings_frame({f.INITIAL_WINDOW_SIZE: amount}), 0.0)
        elif step == "send":
            body = bytes((len(expected) & 0xFF,)) * amount
            expected += message(body)
            call.send(body)
        elif step == "writable":
            raw.connection.transport_writable(amount % 2 == 0)
        before = len(sent_data_raw(raw))
        raw.take()
        sent = len(sent_data_raw(raw))
        assert sent == before or sent <= min(initial + stream_granted, connection_granted)
        assert call.pending == len(expected) - sent
    raw.connection.transport_writable(True)
    raw.feed(f.window_frame(0, 1 << 30), f.window_frame(1, 1 << 30))
    assert sent_data_raw(raw) == expected and call.pending == 0 and raw.connection.output.buffered == 0


def sent_data_raw(raw: Raw) -> bytes:
    return b"".join(payload for kind, _, stream, payload in raw.sent if kind == f.DATA and stream == 1)
