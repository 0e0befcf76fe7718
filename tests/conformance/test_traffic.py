"""How the watchers of ``stress`` handle a progress notification that is ahead of the delivered events."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator

import pytest
from pyetcd.conformance.stress.history import ObservedEvent, ObservedResponse, WatchHistory
from pyetcd.conformance.stress.watch_checker import check_watch
from pyetcd.conformance.stress.workload import FailoverClient, Watcher, WorkloadConfig, read_log

from pyetcd.pb import rpc_pb2

LOAD = WorkloadConfig()
MARK = 8


class Stream:
    """A fake watch stream that returns a fixed sequence of responses."""

    def __init__(self, answers: Iterable[bytes]) -> None:
        self._answers = iter(answers)

    def __iter__(self) -> Iterator[bytes]:
        return self._answers

    def cancel(self) -> None:
        self._answers = iter(())


class ScriptedMembers(FailoverClient):
    """A fake store that serves each new watch from the next of ``streams``."""

    def __init__(self, *streams: Iterable[bytes]) -> None:
        self.channel, self._streams = self, iter(streams)

    def stream_stream(self, _path: str) -> Callable[..., Stream]:
        return lambda _requests, timeout=None: Stream(next(self._streams))

    def next_endpoint(self) -> None: ...

    def close(self) -> None: ...


def watch_response(revision: int, *keys: bytes, created: bool = False) -> bytes:
    """Return a watch response with a put of each key at ``revision``. Without keys, it is a progress response."""
    events = [{"kv": {"key": key, "mod_revision": revision, "create_revision": revision, "version": 1}} for key in keys]
    return rpc_pb2.WatchResponse(header={"revision": revision}, created=created, events=events).SerializeToString()


def test_stress_client_ignores_progress_notifications_until_its_watch_is_created() -> None:
    """Upstream etcd delays the events of a new watch, but not the progress notifications of its stream."""
    watched = WatchHistory("everything", LOAD.prefix, LOAD.range_end, 5, prev_kv=False)
    responses = [
        watch_response(7),
        watch_response(7, created=True),
        watch_response(6, LOAD.prefix + b"1"),
        watch_response(7),
    ]
    stop = threading.Event()
    stop.set()
    Watcher(watched, ScriptedMembers(responses), 0, reconnects=False).run(stop, [7])
    assert watched.complete
    assert [report.revision for report in watched.responses] == [6, 7]
    log = read_log(
        ScriptedMembers([watch_response(6, LOAD.prefix + b"1"), watch_response(MARK, LOAD.marker_key)]), LOAD, 5, MARK
    )
    assert check_watch(watched, log, 7) == {}


def test_checker_reports_an_event_as_late_rather_than_lost_if_a_progress_notification_overtakes_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyetcd.conformance.stress.workload.LATE_EVENT_SECONDS", float("inf"))
    watched, put = (
        WatchHistory("everything", LOAD.prefix, LOAD.range_end, 5, prev_kv=False),
        watch_response(6, LOAD.prefix + b"1"),
    )
    log, stop = (
        read_log(ScriptedMembers([put, watch_response(MARK, LOAD.marker_key)]), LOAD, 5, MARK),
        threading.Event(),
    )
    watcher = Watcher(
        watched,
        ScriptedMembers([watch_response(7, created=True), watch_response(7), put, watch_response(7)]),
        0,
        reconnects=False,
    )
    watcher.expect(log)
    stop.set()
    watcher.run(stop, [7])
    assert list(check_watch(watched, log, 7)) == ["bookmarkable"]


def test_watch_checker_ignores_an_event_that_is_newer_than_the_last_revision_being_checked() -> None:
    late = ObservedEvent(MARK + 1, LOAD.prefix + b"1", True, None, None)
    watched = WatchHistory(
        "everything", LOAD.prefix, LOAD.range_end, 5, False, responses=[ObservedResponse(MARK + 1, (late,))]
    )
    assert check_watch(watched, {}, MARK) == {}
    assert list(check_watch(watched, {}, MARK + 1)) == ["reliable"]


def test_stress_client_reads_all_events_even_if_a_progress_notification_overtakes_them() -> None:
    keys = [LOAD.prefix + b"%d" % number for number in (5, 6, 7)]
    first = [watch_response(MARK), watch_response(5, keys[0]), watch_response(MARK)]
    second = [
        watch_response(MARK),
        watch_response(6, keys[1]),
        watch_response(7, keys[2]),
        watch_response(MARK, LOAD.marker_key),
    ]
    assert sorted(read_log(ScriptedMembers(first, second), LOAD, 5, MARK)) == [5, 6, 7]
