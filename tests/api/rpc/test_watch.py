"""The Watch service, tested with encoded requests on a member with a simulated event loop."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.api.rpc import watch as watch_service
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.watch_member import WatchMember


def message(session: Any, **union: Any) -> None:
    session.message(rpc.WatchRequest(**union).SerializeToString())


PROGRESS = {"progress_request": rpc.WatchProgressRequest()}


def test_watch_stream_sends_the_creation_response_before_any_events() -> None:
    served = WatchMember()
    session, call = served.watch()
    served.create(session, b"k")
    served.put(b"k")
    created, event = call.take()
    assert created.created and created.header.cluster_id == event.header.cluster_id == 0x5678
    assert (created.header.revision, event.header.revision) == (1, 2)
    assert event.events[0].kv.key == b"k"


def test_watch_from_a_past_revision_receives_the_creation_response_before_the_past_events() -> None:
    """The server sends the past events in the next event loop iteration."""
    served = WatchMember()
    for _ in range(3):
        served.put(b"k")
    session, call = served.watch()
    served.create(session, b"k", start_revision=2)
    assert [r.created for r in call.take()] == [True]
    served.world.loop.run()
    (replay,) = call.take()
    assert [each.kv.mod_revision for each in replay.events] == [2, 3, 4]
    assert served.world.loop.turns.__len__() == 0


def test_server_waits_100_ms_between_history_scans_for_lagging_watchers() -> None:
    served = WatchMember()
    served.put(b"k")
    session, call = served.watch()
    served.create(session, b"k", start_revision=1)
    served.world.loop.run()
    served.create(session, b"k", start_revision=1)
    served.world.loop.run()
    assert [bool(r.events) for r in call.take()] == [False, True, False]
    served.world.loop.advance(0.11)
    assert [(r.watch_id, bool(r.events)) for r in call.take()] == [(1, True)]


def test_applied_put_is_added_to_the_size_that_sets_the_pace_of_lagging_watchers() -> None:
    served = WatchMember()
    served.put(b"key", bytes(1000))
    assert served.hub.put_bytes() == 1003


def test_backlogged_watch_stream_resumes_within_10_ms_after_its_send_buffer_drains() -> None:
    served = WatchMember()
    session, call = served.watch()
    served.create(session, b"k")
    call.reading = False
    for _ in range(4):
        served.put(b"k", b"v" * 1_000_000)
    call.reading, call.pending = True, 0
    call.on_drain()
    assert len(call.take()) == 1 + 3
    served.world.loop.advance(0.011)
    assert [r.events[0].kv.mod_revision for r in call.take()] == [5]


def test_watch_stream_stays_open_after_client_half_close() -> None:
    served = WatchMember()
    session, call = served.watch()
    served.create(session, b"k")
    session.half_close()
    served.put(b"k")
    assert call.open and len(call.take()) == 2


def test_watch_request_that_is_empty_or_has_only_unknown_fields_is_ignored() -> None:
    served = WatchMember()
    session, call = served.watch()
    session.message(b"")
    session.message(b"\xa2\x06\x01x")
    assert call.open and call.take() == []


def test_watch_with_an_empty_key_is_treated_as_a_watch_on_the_zero_byte_key() -> None:
    served = WatchMember()
    session, call = served.watch()
    session.message(b"\x0a\x00")
    served.put(b"\0")
    assert [bool(r.events) for r in call.take()] == [False, True]


def test_malformed_watch_request_fails_the_stream() -> None:
    served = WatchMember()
    session, call = served.watch()
    session.message(b"\x0a\x05k")
    assert call.status is not None and call.status[0] == Code.INTERNAL
    assert call.status[1].startswith("grpc: failed to unmarshal the received message: ")
    assert served.watches.sessions == {} and served.hub.stream_count == 0


def test_client_disconnect_removes_its_watchers_and_stream() -> None:
    served = WatchMember()
    session, call = served.watch()
    served.create(session, b"k", progress_notify=True)
    served.create(session, b"a", range_end=b"b", start_revision=1)
    call.reset()
    assert (served.hub.watcher_count, served.hub.stream_count, served.watches.sessions) == (0, 0, {})
    served.world.loop.advance(700)
    served.put(b"k")
    assert [r.created for r in call.take()] == [True, True]


def test_denied_watch_is_canceled_with_the_permission_error() -> None:
    asked: list[tuple[bytes, bytes]] = []

    def permit(call: Any, key: bytes, end: bytes) -> str | None:
        asked.append((key, end))
        return None if key == b"mine" else "rpc error: code = PermissionDenied desc = etcdserver: permission denied"

    served = WatchMember(permit=permit)
    session, call = served.watch()
    served.create(session, b"", range_end=b"\0")
    served.create(session, b"mine")
    refused, created = call.take()
    assert asked == [(b"\0", b"\0"), (b"mine", b"")]
    assert (refused.watch_id, refused.created, refused.canceled) == (-1, True, True)
    assert refused.cancel_reason == "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert (created.watch_id, created.canceled) == (0, False)


def test_progress_and_cancel_requests_are_answered_only_for_existing_watchers() -> None:
    served = WatchMember()
    session, call = served.watch()
    message(session, **PROGRESS)
    served.create(session, b"k")
    message(session, **PROGRESS)
    message(session, cancel_request=rpc.WatchCancelRequest(watch_id=9))
    message(session, cancel_request=rpc.WatchCancelRequest(watch_id=0))
    message(session, **PROGRESS)
    assert [(r.watch_id, r.created, r.canceled) for r in call.take()] == [
        (0, True, False),
        (-1, False, False),
        (0, False, True),
    ]


def ticks(served: WatchMember, call: Any, seconds: float) -> list[int]:
    served.world.loop.advance(seconds)
    return [r.watch_id for r in call.take()]


def test_idle_watchers_of_one_stream_receive_their_progress_notifications_at_the_same_time() -> None:
    served = WatchMember(progress_interval=10.0)
    session, call = served.watch()
    served.world.loop.advance(7.0)
    served.create(session, b"quiet", progress_notify=True)
    served.create(session, b"busy", progress_notify=True)
    served.create(session, b"silent")
    call.take()
    assert ticks(served, call, 2.9) == []
    assert ticks(served, call, 0.2) == [0, 1]
    served.put(b"busy")
    call.take()
    assert ticks(served, call, 10.0) == [0]
    assert ticks(served, call, 10.0) == [0, 1]
    message(session, cancel_request=rpc.WatchCancelRequest(watch_id=0))
    message(session, cancel_request=rpc.WatchCancelRequest(watch_id=1))
    call.take()
    assert ticks(served, call, 30.0) == []
    served.create(session, b"late", progress_notify=True)
    call.take()
    assert ticks(served, call, 9.8) == []
    assert ticks(served, call, 0.2) == [3]


def test_jitter_lengthens_the_progress_interval_by_at_most_ten_percent() -> None:
    served = WatchMember(progress_interval=10.0)
    served.watches.jitter = lambda: 1.0
    session, call = served.watch()
    served.create(session, b"k", progress_notify=True)
    call.take()
    assert ticks(served, call, 10.9) == []
    assert ticks(served, call, 0.2) == [0]


def test_progress_interval_is_at_least_100_ms() -> None:
    assert WatchMember(progress_interval=0.001).watches.progress_interval == 0.1


@pytest.mark.parametrize("only", [False, True])
def test_server_can_close_all_watch_streams_or_only_streams_that_require_a_leader(only: bool) -> None:
    served = WatchMember()
    _, insists = served.watch(has_leader=True)
    _, other = served.watch()
    served.watches.end_all(Code.UNAVAILABLE, "etcdserver: no leader", only_require_leader=only)
    assert insists.status == (Code.UNAVAILABLE, "etcdserver: no leader")
    assert other.open is only
    assert len(served.watches.sessions) == int(only)


def test_stream_with_too_many_unread_responses_fails_with_resource_exhausted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_service, "MAX_UNREAD_REPLIES", 50)
    served = WatchMember()
    session, call = served.watch()
    call.reading = False
    served.create(session, b"k")
    for _ in range(4):
        served.put(b"k", b"v" * 1_000_000)
    for id in range(60):
        served.create(session, b"other", watch_id=100 + id)
    assert call.status is not None and call.status[0] == Code.RESOURCE_EXHAUSTED
    assert served.hub.watcher_count == 0
