"""The comparison of responses and watch events, and the transactions that rebuild a revision."""

from __future__ import annotations

import pytest
from pyetcd.compat.replay.comparison import EXTRA_TTL, HIDDEN, extended_ttl, message_differences, normalize
from pyetcd.compat.replay.plan.steps import EndWatcher
from pyetcd.compat.replay.replay_state import VALUES_LOST, ReplayState
from pyetcd.compat.replay.watch_comparison import (
    ENDED_EARLY,
    OVERTAKEN,
    PREV_KV_CANCELED,
    PREV_KV_COMPACTED,
    WatchComparison,
)
from pyetcd.compat.replay.writes_from_watch_events import operations_for

from pyetcd.pb import rpc_pb2 as rpc
from tests.compat.replay.recorded import delete, put

A, B, C = put(b"a", 11), put(b"b", 12), put(b"c", 13)
END = EndWatcher(1, 1, False, 0, 0)


def differences(name: str, recorded, actual, show_values: bool = False) -> list[tuple[str, str, str]]:
    normalize(name, recorded, actual, 12)
    return [(each.path, each.recorded, each.actual) for each in message_differences(recorded, actual, show_values)]


def watcher(recorded, actual, state: ReplayState | None = None, **request) -> WatchComparison:
    request = {"key": b"a", "range_end": b"z", **request}
    comparison = WatchComparison(rpc.WatchCreateRequest(**request), iter(recorded), state or ReplayState(10), 10)
    for event in actual:
        comparison.receive(event)
    return comparison


def fields(verdict) -> list[str]:
    return [each.path for each in verdict]


def test_status_comparison_ignores_the_member_identity_but_compares_the_other_fields() -> None:
    recorded = rpc.StatusResponse(header={"member_id": 1, "revision": 11}, version="3.7.1", dbSize=1, dbSizeQuota=5)
    actual = rpc.StatusResponse(header={"member_id": 2, "revision": 12}, version="3.5.0", dbSize=2)
    assert differences("Maintenance.Status", recorded, actual) == [("dbSizeQuota", "5", "0")]


def test_lease_comparison_reports_a_wrong_granted_ttl() -> None:
    """The comparison ignores the key order and the extra TTL that the replay adds."""

    def compare(granted: int):
        recorded = rpc.LeaseTimeToLiveResponse(TTL=3, grantedTTL=5, keys=[b"b", b"a"])
        actual = rpc.LeaseTimeToLiveResponse(TTL=EXTRA_TTL, grantedTTL=extended_ttl(granted), keys=[b"a", b"b"])
        return differences("Lease.LeaseTimeToLive", recorded, actual)

    assert (compare(5), compare(6)) == ([], [("grantedTTL", "5", "6")])


def test_replay_extends_a_short_lease_ttl_but_never_exceeds_the_maximum_ttl() -> None:
    maximum = 9_000_000_000  # etcd rejects a longer TTL
    assert extended_ttl(10) == EXTRA_TTL + 10
    for ttl in (EXTRA_TTL - 1, EXTRA_TTL, maximum - 1, maximum):
        assert ttl <= extended_ttl(ttl) <= maximum


def test_reported_differences_hide_values_unless_values_are_requested() -> None:
    recorded, actual = (rpc.RangeResponse(kvs=[{"value": value}] * 2) for value in (b"secret", b"other"))
    assert differences("KV.Range", recorded, actual) == [("kvs.value", HIDDEN, HIDDEN)]
    assert differences("KV.Range", recorded, actual, show_values=True) == [("kvs.value", "b'secret'", "b'other'")]
    with_previous = rpc.PutResponse(prev_kv={"value": b"secret"})
    assert differences("KV.Put", with_previous, rpc.PutResponse()) == [("prev_kv", "present", "absent")]


def test_missing_list_item_is_reported_as_one_difference_although_later_items_shift() -> None:
    recorded, actual = rpc.RangeResponse(kvs=[A.kv, B.kv]), rpc.RangeResponse(kvs=[B.kv])
    assert differences("KV.Range", recorded, actual) == [("kvs", "2 items", "1 items")]


@pytest.mark.parametrize(
    ("recorded", "actual", "expected"),
    [
        ([A, B, C], [A, B, C], []),
        ([A, B, C], [A, C], ["events (missing)"]),
        ([A, C], [A, B, C], ["events (unexpected)"]),
        ([A, B], [A, A, B], ["events (unexpected)"]),
        ([A], [A, A], ["events (unexpected)"]),
        ([A], [A, put(b"zz", 12)], ["events (unexpected)"]),
        ([A], [put(b"a", 11, b"changed")], ["events.kv.value"]),
    ],
)
def test_comparison_detects_watch_events_that_are_missing_or_extra_or_changed(recorded, actual, expected) -> None:
    assert fields(watcher(recorded, actual).verdict(END)) == expected


def test_watch_event_is_not_reported_missing_until_the_replay_reaches_its_revision() -> None:
    state = ReplayState(10)
    comparison = watcher([A, B], [A], state)
    state.revision = 11
    assert not comparison.is_behind
    state.revision = 12
    comparison.give_up()
    assert fields(comparison.verdict(END)) == ["events (missing)"]


def test_replay_reports_an_extra_event_only_if_the_recorded_watch_reached_the_revision_of_the_event() -> None:
    assert watcher([A], [A, B]).verdict(END._replace(confirmed=11)) == ENDED_EARLY
    assert fields(watcher([A], [A, B]).verdict(END._replace(confirmed=12))) == ["events (unexpected)"]


@pytest.mark.parametrize(
    ("start", "recorded", "actual", "expected"),
    [(5, 8, 8, []), (9, 12, 0, OVERTAKEN), (5, 0, 8, OVERTAKEN), (5, 8, 0, None), (9, 0, 8, None), (5, 8, 9, None)],
)
def test_replay_reports_a_watch_canceled_on_only_one_server_unless_compaction_is_the_cause(
    start, recorded, actual, expected
) -> None:
    comparison = watcher([], [], ReplayState(10, compacted=8), start_revision=start)
    comparison.compact_revision = actual
    verdict = comparison.verdict(END._replace(compact_revision=recorded))
    assert fields(verdict) == ["compact_revision"] if expected is None else verdict == expected


def test_missing_prev_kv_is_a_difference_unless_a_compaction_may_have_removed_the_previous_value() -> None:
    def verdict(last_compaction: int):
        state = ReplayState(10, last_compaction=last_compaction)
        return watcher([put(b"a", 11)], [put(b"a", 11, prev_kv={"key": b"a"})], state, prev_kv=True).verdict(END)

    assert (verdict(11), fields(verdict(10))) == (PREV_KV_COMPACTED, ["events.prev_kv"])


def test_recorded_event_without_prev_kv_is_undecided_if_the_client_canceled_the_watcher() -> None:
    comparison = watcher([A], [put(b"a", 11, prev_kv={"key": b"a"})], prev_kv=True)
    assert comparison.verdict(END._replace(is_canceled=True)) == PREV_KV_CANCELED


def test_replay_sets_a_start_revision_if_a_watch_would_miss_its_first_recorded_event() -> None:
    assert watcher([put(b"a", 10)], []).request.start_revision == 10
    assert watcher([A], []).request.start_revision == 0


def test_replay_treats_a_value_mismatch_as_inconclusive_if_an_earlier_write_was_rejected() -> None:
    """The comparison is inconclusive because the server under test never stored the recorded value."""
    state = ReplayState(10, has_lost_values=True)
    assert watcher([put(b"a", 11, b"large")], [A], state).verdict(END) == VALUES_LOST


def rebuilt(events, existing: list[bytes]) -> list[tuple[bytes, ...]]:
    operations = operations_for(events, lambda key, end: sum(key <= each < end for each in existing))
    ranges = [(op.request_delete_range.key, op.request_delete_range.range_end) for op in operations]
    return [
        (op.request_put.key,) if op.HasField("request_put") else each
        for op, each in zip(operations, ranges, strict=True)
    ]


def test_replay_combines_single_key_deletes_into_range_deletes_that_affect_no_other_keys() -> None:
    existing = [b"%04d" % number for number in range(1000)]
    events = [delete(key, 11) for key in existing if key != b"0300"]
    assert rebuilt(events, existing) == [(b"0000", b"0299\0"), (b"0301", b"0999\0")]


def test_replay_does_not_merge_deletions_that_are_out_of_key_order_or_separated_by_a_put() -> None:
    """Replay rebuilds a transaction from the recorded watch events and must produce the same events."""
    events = [delete(b"a", 11), delete(b"c", 11), put(b"b", 11), delete(b"e", 11), delete(b"d", 11)]
    assert rebuilt(events, [b"a", b"c", b"d", b"e"]) == [(b"a", b""), (b"c", b""), (b"b",), (b"e", b""), (b"d", b"")]


@pytest.mark.parametrize(
    ("name", "recorded", "field"),
    [
        ("KV.Put", rpc.PutResponse(header={"cluster_id": 1}), "header.cluster_id"),
        ("Cluster.MemberList", rpc.MemberListResponse(members=[{"ID": 1}]), "members"),
        ("Maintenance.Status", rpc.StatusResponse(leader=1), "leader"),
    ],
)
def test_member_field_differs_if_the_server_under_test_leaves_it_empty(name, recorded, field) -> None:
    assert [each[0] for each in differences(name, recorded, type(recorded)())] == [field]


SAME_REVISION = [A, put(b"b", 11)]


@pytest.mark.parametrize(
    ("responses", "expected"),
    [
        ([{"events": SAME_REVISION}, {}], []),
        ([{"events": [A], "fragment": True}, {"events": SAME_REVISION[1:]}], []),
        ([{"events": [A]}, {"events": SAME_REVISION[1:]}], ["events (late)"]),
        ([{}, {"events": SAME_REVISION}], ["events (late)"]),
        ([{"events": SAME_REVISION, "header": {"revision": 10}}], ["header.revision"]),
    ],
)
def test_watch_response_differs_if_a_client_would_resume_at_the_wrong_revision(responses, expected) -> None:
    comparison = watcher(SAME_REVISION, [], fragment=True)
    for response in responses:
        comparison.receive_response(rpc.WatchResponse(**{"header": {"revision": 11}, **response}))
    assert fields(comparison.verdict(END)) == expected


def test_compaction_that_cancels_an_up_to_date_watcher_is_a_difference() -> None:
    state = ReplayState(10)
    comparison = watcher([A], [A], state, start_revision=11)
    state.revision = state.compacted = comparison.compact_revision = 12
    assert fields(comparison.verdict(END)) == ["compact_revision"]
