"""PING handling follows gRPC-Go's rules, and so does graceful shutdown."""

from __future__ import annotations

import pytest

from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.limits import ACK_DELAY, ConnectionSettings
from tests.transport.http2.peer import ECHO, WAIT, Raw, headers, message

PING = f.ping_frame(b"12345678")
PONG = (f.PING, f.ACK, 0, b"12345678")
CALM = (f.ErrorCode.ENHANCE_YOUR_CALM, b"too_many_pings")


def strikes(raw: Raw, times: list[float]) -> list[bool]:
    """Send a PING at each of these times, and return whether the connection survived each PING."""
    alive = []
    for raw.now in times:
        raw.feed(PING)
        alive.append(raw.goaway() is None)
    return alive


def test_fourth_ping_on_a_connection_without_calls_causes_goaway() -> None:
    """The first PING is free, and the next three count as strikes."""
    raw = Raw()
    assert strikes(raw, [10.0, 20.0, 30.0, 40.0]) == [True, True, True, False]
    assert raw.goaway() == CALM
    assert raw.sent.count(PONG) == 4


def test_pings_at_the_minimum_interval_are_allowed_while_a_call_is_open() -> None:
    raw = Raw()
    raw.feed(raw.call(1, fields=headers(WAIT)))
    assert all(strikes(raw, [5.0 * number for number in range(1, 30)]))
    assert strikes(raw, [146.0, 147.0, 148.0]) == [True, True, False]


def test_frequent_client_pings_are_allowed_while_the_server_is_sending_data() -> None:
    raw = Raw()
    raw.feed(raw.open(1, headers(ECHO)))
    for number in range(50):
        raw.now = number / 10
        raw.feed(f.frame(f.DATA, 0, 1, message(b"x")), PING)
    assert raw.goaway() is None


def waiting_with_a_ping() -> Raw:
    """Return a connection with an in-flight unary request and a PING that arrived with the request."""
    raw = Raw()
    assert raw.feed(PING, raw.call(1, fields=headers(WAIT))) == []
    return raw


def test_ping_ack_is_sent_together_with_the_pending_response() -> None:
    raw = waiting_with_a_ping()
    raw.router.waiting[0].reply(b"done")
    assert [kind for kind, *_ in raw.take()] == [f.PING, f.HEADERS, f.DATA, f.HEADERS]
    assert raw.sent[0] == PONG


def test_ping_ack_waits_only_briefly_for_the_response_to_a_call_in_progress() -> None:
    raw = waiting_with_a_ping()
    assert raw.connection.state.wake_at == ACK_DELAY
    raw.connection.tick(ACK_DELAY / 2)
    assert raw.take() == [] and raw.connection.state.wake_at == ACK_DELAY
    raw.now = ACK_DELAY * 0.9
    assert raw.feed(PING) == []
    raw.connection.tick(ACK_DELAY)
    assert raw.take() == [PONG, PONG]
    assert raw.connection.state.wake_at == 7200.0


def test_deferred_ping_ack_is_sent_when_the_pending_rpc_is_canceled() -> None:
    raw = waiting_with_a_ping()
    assert raw.feed(f.reset_frame(1, f.ErrorCode.CANCEL)) == [PONG]


def test_ping_is_acknowledged_immediately_while_a_streaming_call_is_open() -> None:
    raw = Raw()
    raw.feed(raw.call(1, fields=headers(WAIT)))
    assert raw.feed(raw.open(3, headers(ECHO)), PING) == [PONG]


def test_pings_without_open_calls_are_allowed_if_the_keepalive_policy_permits_them() -> None:
    raw = Raw(ConnectionSettings(ping_without_stream=True, ping_min_time=1.0))
    assert all(strikes(raw, [1.0 * number for number in range(1, 30)]))


def test_silent_peer_is_pinged_and_then_disconnected() -> None:
    raw = Raw()
    assert raw.connection.state.wake_at == 7200.0
    raw.connection.tick(7200.0)
    assert raw.take() == [(f.PING, 0, 0, bytes(8))]
    assert raw.connection.state.wake_at == 7220.0
    raw.connection.tick(7220.0)
    assert raw.connection.state.closing


def test_any_received_data_resets_the_keepalive_timer() -> None:
    raw = Raw()
    raw.now = 3600.0
    raw.feed(f.settings_frame({}))
    raw.connection.tick(7200.0)
    assert raw.take() == [] and raw.connection.state.wake_at == 10_800.0
    raw.connection.tick(10_800.0)
    raw.take()
    raw.now = 10_801.0
    raw.feed(f.frame(f.PING, f.ACK, 0, bytes(8)))
    raw.connection.tick(10_820.0)
    assert not raw.connection.state.closing


def goaways(raw: Raw) -> list[tuple[int, int, bytes]]:
    unpack = f.U32.unpack_from
    return [(unpack(p)[0], unpack(p, 4)[0], p[8:]) for kind, _, _, p in raw.sent if kind == f.GOAWAY]


def test_graceful_stop_sends_two_goaways_and_finishes_open_calls() -> None:
    raw = Raw()
    raw.feed(raw.call(1, fields=headers(WAIT)))
    raw.connection.shut_down(1.0)
    raw.take()
    assert goaways(raw) == [(2**31 - 1, 0, b"graceful_stop")]
    ping = next(payload for kind, _, _, payload in raw.sent if kind == f.PING)
    raw.feed(raw.call(3, fields=headers(WAIT)))
    assert len(raw.router.waiting) == 2, "a stream that was in flight must still be served"
    raw.feed(f.ping_frame(ping, ack=True))
    assert goaways(raw)[1:] == [(3, 0, b"graceful_stop")]
    raw.feed(raw.call(5, fields=headers(WAIT)))
    assert raw.answers(5) == [] and not raw.connection.state.closing
    raw.router.waiting[0].reply(b"a")
    raw.take()
    assert not raw.connection.state.closing
    raw.router.waiting[1].reply(b"b")
    raw.take()
    assert raw.connection.state.closing
    assert [kind for kind, _ in raw.answers(3)] == ["headers", "data", "headers end"]


def test_graceful_stop_waits_five_seconds_for_the_ping_ack() -> None:
    raw = Raw()
    raw.connection.shut_down(1.0)
    assert raw.connection.state.wake_at == 6.0
    raw.connection.tick(6.0)
    raw.take()
    assert [last for last, _, _ in goaways(raw)] == [2**31 - 1, 0] and raw.connection.state.closing


@pytest.mark.parametrize("increment", [0, 33, 1 << 20, f.MAX_WINDOW])
@pytest.mark.parametrize("answered", [False, True])
def test_window_update_and_ping_frames_have_the_same_effect_whether_received_together_or_separately(
    increment: int, answered: bool
) -> None:
    """After each response, Go's client sends a WINDOW_UPDATE and a PING in one write, which uses a fast path."""
    probe = f.window_frame(0, increment) + PING

    def heard(*pieces: bytes) -> tuple[object, ...]:
        raw = Raw()
        if answered:
            raw.feed(raw.call(1))
        for piece in pieces:
            raw.feed(piece)
        raw.feed(raw.call(3))
        output = raw.connection.output
        return raw.sent, raw.goaway(), output.room, output.wrote, raw.connection.state.acks_due

    whole = heard(probe)
    assert whole == heard(probe[:13], probe[13:]) == heard(probe[:20], probe[20:])
    assert (whole[1] is None) == (0 < increment < f.MAX_WINDOW)
