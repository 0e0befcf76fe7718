"""A correct event stream violates none of the nine watch guarantees, and each faulty stream violates a specific one."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest
from pyetcd.conformance.stress.history import ObservedEvent, ObservedResponse, Pair, WatchHistory
from pyetcd.conformance.stress.watch_checker import GUARANTEES, RevisionLog, check_watch, find_log_inconsistency

A1, A2, A4 = Pair(b"1", 2, 2, 1), Pair(b"2", 2, 3, 2), Pair(b"4", 5, 5, 1)
B3 = Pair(b"x", 3, 3, 1)
LOG: RevisionLog = {
    2: (ObservedEvent(2, b"a", False, A1, None),),
    3: (ObservedEvent(3, b"a", False, A2, A1), ObservedEvent(3, b"b", False, B3, None)),
    4: (ObservedEvent(4, b"a", True, None, A2),),
    5: (ObservedEvent(5, b"a", False, A4, None),),
    6: (ObservedEvent(6, b"z", False, Pair(b"", 6, 6, 1), None),),
}


def watcher(reports: list[ObservedResponse], **changes: object) -> WatchHistory:
    watched = WatchHistory("w", b"a", b"c", 2, prev_kv=True, responses=reports)
    for name, value in changes.items():
        setattr(watched, name, value)
    return watched


def correct_stream() -> list[ObservedResponse]:
    """Return a correct stream with one response per revision, and a progress response after the third."""
    reports = [ObservedResponse(revision, LOG[revision]) for revision in (2, 3, 4, 5)]
    return [*reports[:3], ObservedResponse(4), reports[3]]


def test_correct_event_stream_has_no_violations() -> None:
    assert check_watch(watcher(correct_stream()), LOG, 6) == {}
    caught_up = [ObservedResponse(5, LOG[2] + LOG[3] + LOG[4] + LOG[5])]
    assert check_watch(watcher(caught_up), LOG, 6) == {}


def test_checker_accepts_a_watch_that_opts_out_of_deletes_or_previous_values() -> None:
    puts = [ObservedResponse(revision, LOG[revision]) for revision in (2, 3, 5)]
    assert check_watch(watcher(puts, deletes=False), LOG, 6) == {}
    bare = [
        ObservedResponse(one.revision, tuple(replace(event, prev_kv=None) for event in one.events))
        for one in correct_stream()
    ]
    assert check_watch(watcher(bare, prev_kv=False), LOG, 6) == {}


def test_progress_may_fall_behind_earlier_progress_only_after_a_reconnection() -> None:
    responses = [*correct_stream(), ObservedResponse(6), ObservedResponse(5)]
    assert list(check_watch(watcher(responses), LOG, 6)) == ["bookmarkable"]
    assert check_watch(watcher(responses, created_at=[0, len(responses) - 1]), LOG, 6) == {}


Corruption = Callable[[list[ObservedResponse]], list[ObservedResponse]]

STREAM_ERRORS: list[tuple[str, Corruption]] = [
    ("ordered", lambda r: [r[1], r[0], *r[2:]]),
    ("unique", lambda r: [*r, r[-1]]),
    ("atomic", lambda r: [r[0], ObservedResponse(3, LOG[3][:1]), *r[2:]]),
    ("unique", lambda r: [r[0], ObservedResponse(3, LOG[3][:1]), ObservedResponse(3, LOG[3][1:]), *r[2:]]),
    ("reliable", lambda r: [r[0], *r[2:]]),
    ("reliable", lambda r: r[:-1]),
    ("reliable", lambda r: [ObservedResponse(2, (replace(LOG[2][0], pair=replace(A1, value=b"?")),)), *r[1:]]),
    ("bookmarkable", lambda r: [ObservedResponse(2), *r]),
    ("bookmarkable", lambda r: [*r, ObservedResponse(4)]),
    ("filtered", lambda r: [*r, ObservedResponse(6, LOG[6])]),
    ("prev_kv", lambda r: [*r[:2], ObservedResponse(4, (replace(LOG[4][0], prev_kv=A1),)), *r[3:]]),
    ("prev_kv", lambda r: [*r[:2], ObservedResponse(4, (replace(LOG[4][0], prev_kv=None),)), *r[3:]]),
]


@pytest.mark.parametrize(("guarantee", "lie"), STREAM_ERRORS)
def test_each_kind_of_faulty_event_stream_violates_the_expected_watch_guarantee(
    guarantee: str, lie: Corruption
) -> None:
    assert guarantee in check_watch(watcher(lie(correct_stream())), LOG, 6)


def test_missing_event_after_a_watch_resumes_is_reported_as_a_violation_of_the_resumability_guarantee() -> None:
    assert set(check_watch(watcher([correct_stream()[0], *correct_stream()[2:]], resumed=1), LOG, 6)) == {"resumable"}


def test_create_event_for_an_existing_key_is_a_violation() -> None:
    """The log shows that the key existed, but its create revision says that it is new."""
    false = {**LOG, 3: (ObservedEvent(3, b"a", False, replace(A2, create=3), A1), LOG[3][1])}
    assert "is_create" in check_watch(watcher([ObservedResponse(3, false[3])], start=3), false, 3)


def test_this_file_has_a_test_for_every_watch_guarantee() -> None:
    assert {name for name, _ in STREAM_ERRORS} | {"resumable", "is_create"} == set(GUARANTEES)


def test_checker_detects_an_inconsistent_event_log() -> None:
    assert find_log_inconsistency(LOG, {}) == ""
    assert "instead of" in find_log_inconsistency(
        {**LOG, 2: (ObservedEvent(2, b"a", False, replace(A1, version=2), None),)}, {}
    )
    assert "the previous value was" in find_log_inconsistency({**LOG, 5: (ObservedEvent(5, b"a", False, A4, A2),)}, {})
