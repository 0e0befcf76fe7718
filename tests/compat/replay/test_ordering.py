"""The ordering rules of docs/concepts/how-replay-works.md, on recordings that are built in memory."""

from __future__ import annotations

import pytest
from pyetcd.compat.replay.plan import ordering
from pyetcd.compat.replay.plan.steps import (
    CloseStream,
    Compaction,
    CreateWatcher,
    EndWatcher,
    LeasesEnded,
    Phase,
    Progress,
)
from pyetcd.conformance.case_format.schema import RPCS

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import NO_STATUS, Origin, StreamClosed, StreamMessage, StreamOpened, Undecoded
from tests.compat.replay.recorded import (
    COMPACTED,
    DENIED,
    FUTURE,
    NO_LEASE,
    Planned,
    call,
    delete,
    failure,
    poll,
    put,
    puts,
    revision,
    watch,
)

SWAP = {"compare": [{"key": b"k"}], "success": [{"request_put": {"key": b"k", "lease": 7}}]}
CREATE = rpc.WatchRequest(create_request={"key": b"k"})


def response(number: int, **fields: object) -> rpc.WatchResponse:
    return rpc.WatchResponse(header={"revision": number}, **fields)


def test_replay_orders_requests_by_revision() -> None:
    """Each write precedes the reads of its revision."""
    slow_put, fast_put = call("KV.Put", 1, 9, 11), call("KV.Put", 0.5, 3, 12)
    early_read, late_read, stale_read = (
        call("KV.Range", 0, 8, 11),
        call("KV.Range", 2, 4, 11),
        call("KV.Range", 7, 7.5, 10),
    )
    planned = Planned([slow_put, fast_put, early_read, late_read, stale_read], puts(5, 5))
    assert planned.actions == [stale_read, slow_put, early_read, late_read, fast_put]


@pytest.mark.parametrize("name", ["Lease.LeaseGrant", "Auth.RoleAdd"])
def test_replay_places_a_lease_grant_or_auth_change_after_the_reads_that_overlap_it(name: str) -> None:
    change, before, after = call(name, 1, 3, 10), call("KV.Range", 2, 5, 10), call("KV.Range", 4, 4.5, 10)
    assert Planned([change, before, after], []).actions == [before, change, after]


def test_transaction_counts_as_a_write_only_if_its_executed_branch_changed_a_key() -> None:
    nested = {"response_txn": {"responses": [{"response_delete_range": {"deleted": 1}}]}}
    writer = call("KV.Txn", 2, 3, 11, responses=[nested])
    reader = call("KV.Txn", 1, 4, 11, responses=[{"response_delete_range": {}}])
    assert [step.position.phase for step in Planned([writer, reader], puts(3)).steps] == [Phase.WRITE, Phase.READ]


@pytest.mark.parametrize(
    "status",
    [
        (NO_STATUS, ""),
        (14, "etcdserver: request timed out"),
        (2, "raft proposal dropped"),
        (8, "etcdserver: too many requests"),
        (16, "etcdserver: invalid auth token"),
    ],
)
def test_request_with_an_unknown_outcome_is_skipped_and_counted(status: tuple[int, str]) -> None:
    planned = Planned([failure("KV.Put", 1, 2, status)], puts(2))
    assert (planned.actions, planned.reasons) == ([], {("skipped", ordering.NO_OUTCOME.reason): 1})


def test_requests_outside_the_recorded_revisions_are_skipped_and_counted() -> None:
    planned = Planned([call("KV.Put", 1, 2, 10), call("KV.Range", 1, 2, 9), call("KV.Put", 3, 4, 12)], puts(3))
    expected = {("skipped", ordering.BEFORE_SNAPSHOT.reason): 2, ("skipped", ordering.AFTER_LAST_REVISION.reason): 1}
    assert (planned.actions, planned.reasons) == ([], expected)


def test_replay_skips_and_counts_requests_that_are_unsupported_or_malformed() -> None:
    malformed = call("KV.Put", 1, 2, 10)._replace(request=b"\xff")
    health = malformed._replace(origin=Origin("/health", protocol="http"))
    alarm = call("Maintenance.Alarm", 1, 2, 10, {"action": "ACTIVATE"})
    planned = Planned([call("Cluster.MemberRemove", 1, 2, 10), alarm, malformed, health, Undecoded(3, "a:1", "x")], [])
    assert not planned.actions and {verdict for verdict, _ in planned.reasons} == {"skipped"}


def test_replay_skips_a_denied_request_if_the_owner_of_its_token_is_unknown() -> None:
    denied = failure("KV.Put", 1, 2, DENIED)
    planned = Planned([denied._replace(origin=denied.origin._replace(credential="token"))], [])
    assert planned.reasons == {("skipped", ordering.UNKNOWN_USER.reason): 1}


def test_lease_renewal_is_replayed_at_the_revision_that_was_current_when_the_renewal_was_sent() -> None:
    request, renewed = rpc.LeaseKeepAliveRequest(ID=7), rpc.LeaseKeepAliveResponse(header={"revision": 10}, ID=7, TTL=5)
    stream = [
        StreamOpened(0, 1, Origin(RPCS["Lease.LeaseKeepAlive"].path)),
        StreamMessage(2, 1, False, request.SerializeToString()),
        StreamMessage(4, 1, True, renewed.SerializeToString()),
        StreamMessage(5, 1, False, request.SerializeToString()),
    ]
    planned = Planned(stream, puts(1, 3))
    assert (planned.revisions, planned.reasons) == ([11], {("skipped", ordering.NO_OUTCOME.reason): 1})


def test_failed_request_is_replayed_at_the_revision_that_was_current_when_the_request_ended() -> None:
    assert Planned([failure("KV.Put", 0, 2, NO_LEASE, {"lease": 7})], puts(1, 3)).revisions == [11]


def test_request_that_failed_on_a_compacted_revision_is_replayed_after_the_compaction() -> None:
    compaction, error = (
        call("KV.Compact", 2, 9, 12, {"revision": 11}),
        failure("KV.Range", 3, 4, COMPACTED, {"revision": 10}),
    )
    assert Planned([compaction, error], puts(1, 8)).actions == [compaction, error]


def test_read_of_a_compacted_revision_is_replayed_only_if_the_compaction_was_recorded() -> None:
    error = failure("KV.Range", 3, 4, COMPACTED, {"revision": 5})
    assert Planned([error], [], compacted=6).actions == [error]
    assert Planned([error], [], compacted=5).reasons == {("undecided", ordering.RACED_WITH_COMPACTION.reason): 1}


def test_read_of_a_future_revision_is_replayed_before_that_revision_exists() -> None:
    assert Planned([failure("KV.Range", 5, 6, FUTURE, {"revision": 12})], puts(1, 2, 3)).revisions == [11]


def test_replay_reports_a_failed_transaction_as_undecided_if_another_write_was_concurrent() -> None:
    error = failure("KV.Txn", 2, 3, NO_LEASE, SWAP)
    assert Planned([error], puts(1, 3.5)).reasons == {("undecided", ordering.RACED_WITH_WRITE.reason): 1}
    later_write = call("KV.Put", 3.2, 3.4, 12)
    assert Planned([error, later_write], puts(1, 3.5)).actions == [error, later_write]


def test_replay_includes_compactions_and_lease_expiries_that_no_recorded_request_caused() -> None:
    """The recorder detects these changes by polling the server."""
    planned = Planned([], [*puts(1, 5), poll(0), poll(2, compacted=11, ended=[7]), poll(3, compacted=11)])
    assert (planned.actions, planned.revisions) == ([LeasesEnded([7]), Compaction(11)], [11, 11])


def test_compactions_are_replayed_in_revision_order_even_if_their_responses_arrived_in_another_order() -> None:
    slow, fast = call("KV.Compact", 2, 9, 13, {"revision": 11}), call("KV.Compact", 3, 4, 12, {"revision": 12})
    assert Planned([slow, fast], [*puts(1, 1, 8), poll(10, compacted=12)]).actions == [slow, fast]


def test_campaign_is_replayed_at_the_revision_at_which_the_client_got_the_response() -> None:
    (step,) = Planned([call("Election.Campaign", 0, 6, 11)], puts(1, 5, 7)).steps
    assert step.position[:2] == (12, Phase.READ)


@pytest.mark.parametrize(
    ("name", "fields", "began", "phase"),
    [
        ("Lock.Unlock", {"key": b"lock/1"}, 1, Phase.CLAIM),
        ("Lock.Unlock", {"key": b"lock/2"}, 1, Phase.READ),
        ("Election.Resign", {"leader": {"key": b"lock/1"}}, 1, Phase.CLAIM),
        ("Lease.LeaseRevoke", {"ID": 7}, 1, Phase.CLAIM),
        ("Lease.LeaseRevoke", {"ID": 7}, 3, Phase.READ),
    ],
)
def test_replay_attributes_a_deletion_only_to_a_request_that_could_have_caused_it(name, fields, began, phase) -> None:
    """The request must start before the deletion, and a request that names a key must name the deleted key."""
    (step,) = Planned([call(name, began, 4, 11, fields)], [revision(2, delete(b"lock/1", 11))]).steps
    assert step.position[:2] == (11, phase)


def test_replay_marks_the_result_of_a_request_as_uncertain_if_permissions_may_have_changed() -> None:
    """The permissions are unknown during an auth change and after an auth change that was not recorded."""
    change, during = call("Auth.RoleAdd", 1, 3, 10), call("KV.Range", 2, 4, 10)
    between, after = call("KV.Range", 4, 4.5, 10), call("KV.Range", 7, 8, 10)
    polls = [poll(0, auth_revision=1), poll(5, auth_revision=2), poll(6, auth_revision=3)]
    assert Planned([change, during, between, after], polls).uncertain == [during, after]


def test_recorded_watch_events_are_grouped_by_watcher_regardless_of_how_they_were_batched() -> None:
    batches = response(12, events=[put(b"k", 11), put(b"k", 12)]), response(13, events=[put(b"k", 13)])
    other = response(13, watch_id=5, events=[put(b"k", 13)])
    stream = watch((1, CREATE), (2, response(10, created=True)), (5, batches[0]), (6, other), (7, batches[1]))
    planned = Planned(stream, puts(3, 4, 6))
    assert planned.events == [11, 12, 13]
    assert list(map(type, planned.actions)) == [CreateWatcher, EndWatcher, CloseStream]
    assert planned.revisions == [10, 13, 13]


def test_replay_keeps_watch_requests_in_order_even_if_response_revisions_decrease() -> None:
    cancel = rpc.WatchRequest(cancel_request={})
    stream = watch((2, CREATE), (3, response(11, created=True)), (4, cancel), (5, response(10, canceled=True)))
    planned = Planned([*stream, StreamClosed(6, 1, 1, "")], puts(1))
    assert planned.actions[1:] == [EndWatcher(1, 1, True, 0, 0), CloseStream(1)] and planned.revisions == [11] * 3


@pytest.mark.parametrize(("progress", "confirmed"), [(10, 0), (11, 11)])
def test_replay_ignores_a_progress_notification_unless_it_is_newer_than_the_watch_start(
    progress: int, confirmed: int
) -> None:
    """A trusted progress notification confirms that the watch received all events up to its revision."""
    request = rpc.WatchRequest(progress_request={})
    stream = watch((1, CREATE), (2, response(10, created=True)), (3, request), (4, response(progress, watch_id=-1)))
    _, asked, end, _ = Planned(stream, puts(3)).actions
    assert isinstance(asked, Progress) and end.confirmed == confirmed


def test_replay_counts_watch_requests_as_skipped_if_they_have_no_recorded_response() -> None:
    planned = Planned(watch((1, CREATE), (2, rpc.WatchRequest(progress_request={}))), [])
    assert planned.reasons == {("skipped", ordering.NO_OUTCOME.reason): 2}
