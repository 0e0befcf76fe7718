"""The lease checks of a fault-injection run are tested on recorded histories and on minimal examples."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from pyetcd.conformance.fault_injection.leases.checker import violations
from pyetcd.conformance.fault_injection.leases.history import Action, LeaseCall, LeaseHistory, Pause

RECORDINGS = Path(__file__).parent / "testdata" / "lease_histories"
GRANT = LeaseCall(1, Action.GRANT, "a", 0.0, 0.1, True, ttl=4, term=2, revision=1)
ATTACH = LeaseCall(1, Action.ATTACH, "a", 0.1, 0.2, True, term=2, revision=2)


def call(action: Action, start: float, exists: bool | None, **fields: float | str) -> LeaseCall:
    """Return a request about lease 1 that takes 0.1 s."""
    ttl = 4 if exists and action in (Action.GRANT, Action.RENEW) else 0
    return replace(LeaseCall(1, action, "a", start, start + 0.1, exists, ttl, 2, 2), **fields)  # type: ignore[arg-type]


def violated(*calls: LeaseCall, lag: float = 0.0, pauses: tuple[Pause, ...] = ()) -> list[str]:
    return [broken.guarantee for broken in violations(LeaseHistory([GRANT, ATTACH, *calls], list(pauses), lag))]


def recorded(name: str) -> LeaseHistory:
    """Load an excerpt of a real hunt.  Each line of the file after the first has the fields of a LeaseCall."""
    head, *rows = map(json.loads, (RECORDINGS / f"{name}.jsonl").read_text().splitlines())
    calls = [LeaseCall(lease, Action(action), *rest) for lease, action, *rest in rows]
    return LeaseHistory(calls, [Pause(*pause) for pause in head["pauses"]], head["lag"])


@pytest.mark.parametrize(
    ("name", "guarantees"),
    [
        ("faulty_stall_leader_disk", ["lease_ttl", "lease_revoked", "lease_found"]),
        ("faulty_busy_leader", ["lease_revoked", "lease_found"]),
        ("faulty_slow_first_commit", ["lease_expires"]),
        ("faulty_refuse_leader_connections", ["lease_ttl"]),
        ("etcd_stall_leader_disk", []),
        ("etcd_pause_leader", []),
    ],
)
def test_checker_finds_violations_only_in_the_histories_of_faulty_servers(name: str, guarantees: list[str]) -> None:
    assert [broken.guarantee for broken in violations(recorded(name))] == guarantees


def test_strict_mode_reports_a_violation_when_a_former_leader_renews_a_revoked_lease_after_a_pause() -> None:
    (broken,) = violations(replace(recorded("etcd_pause_leader"), pauses=[]))
    assert broken.guarantee == "lease_revoked"


@pytest.mark.parametrize("action", [Action.READ, Action.ATTACH, Action.REVOKE])
@pytest.mark.parametrize(("start", "expected"), [(6.8, ["lease_ttl"]), (7.0, [])])
def test_checker_reports_the_loss_of_a_leased_key_only_if_the_ttl_has_not_elapsed(
    action: Action, start: float, expected: list[str]
) -> None:
    assert violated(call(Action.RENEW, 3.0, True), call(action, start, False)) == expected


def test_checker_measures_the_ttl_from_the_renewal_request_and_not_from_the_response() -> None:
    assert violated(call(Action.RENEW, 3.0, True, end=9.0), call(Action.READ, 7.0, False)) == []


def test_missing_leased_key_is_not_a_violation_if_the_read_finished_after_the_lease_ttl_ran_out() -> None:
    assert violated(call(Action.READ, 1.0, False, end=4.5)) == []


def test_checker_does_not_expect_an_unacknowledged_renewal_to_extend_the_lease() -> None:
    assert violated(call(Action.RENEW, 3.0, None), call(Action.READ, 4.0, False)) == []


def test_key_deletion_after_an_unacknowledged_revoke_is_not_a_violation() -> None:
    assert violated(call(Action.REVOKE, 1.0, None), call(Action.READ, 2.0, False)) == []
    assert violated(call(Action.REVOKE, 1.0, None), call(Action.REVOKE, 2.0, False)) == []


@pytest.mark.parametrize(("start", "lag", "expected"), [(3.8, 0, []), (3.5, 0, ["lease_ttl"]), (3.5, 0.5, [])])
def test_slightly_early_lease_expiry_after_a_leader_change_is_not_a_violation(
    start: float, lag: float, expected: list[str]
) -> None:
    assert violated(call(Action.READ, start, False, term=3), lag=lag) == expected


@pytest.mark.parametrize(
    ("start", "term", "revision", "expected"),
    [
        pytest.param(1.2, 3, 3, ["lease_revoked"], id="member has applied the revoke"),
        pytest.param(1.05, 3, 3, [], id="concurrent with the revoke"),
        pytest.param(9.0, 3, 2, [], id="leader has not applied the revoke"),
        pytest.param(3.0, 2, 2, [], id="leader was just replaced"),
        pytest.param(4.5, 2, 2, ["lease_revoked"], id="leader was replaced long ago"),
    ],
)
def test_successful_renewal_after_revoke_is_a_violation_unless_the_member_could_be_lagging(
    start: float, term: int, revision: int, expected: list[str]
) -> None:
    revoke = call(Action.REVOKE, 1.0, True, term=3, revision=3)
    assert violated(revoke, call(Action.RENEW, start, True, term=term, revision=revision)) == expected


def test_checker_tolerates_a_stale_lease_renewal_for_longer_if_the_election_timeout_is_longer() -> None:
    """During this grace period, the former leader may still renew a revoked lease."""
    calls = [GRANT, ATTACH, call(Action.REVOKE, 1.0, True, term=3, revision=3), call(Action.RENEW, 7.0, True)]
    assert [len(violations(LeaseHistory(calls, election_seconds=seconds))) for seconds in (1, 3)] == [1, 0]


def test_checker_reports_a_violation_if_an_expired_lease_is_renewed() -> None:
    assert violated(call(Action.READ, 5.0, False), call(Action.RENEW, 6.0, True)) == ["lease_revoked"]


def test_checker_accepts_a_successful_renewal_just_after_a_revoke_if_the_lease_has_no_keys() -> None:
    assert violations(LeaseHistory([GRANT, call(Action.REVOKE, 1.0, True), call(Action.RENEW, 1.2, True)])) == []


@pytest.mark.parametrize(("member", "end", "expected"), [("a", 6.1, 0), ("b", 6.1, 1), ("a", 2.0, 1)])
def test_checker_allows_only_a_recently_paused_member_to_renew_a_revoked_lease(
    member: str, end: float, expected: int
) -> None:
    calls = (call(Action.REVOKE, 1.0, True, term=3, revision=3), call(Action.RENEW, 6.0, True, end=6.2))
    assert violated(*calls, pauses=(Pause(member, 0.5, end),)) == ["lease_revoked"] * expected


@pytest.mark.parametrize(
    ("action", "start", "term", "later_term", "expected"),
    [
        pytest.param(Action.RENEW, 1.0, 2, 2, ["lease_found"], id="renewal"),
        pytest.param(Action.RENEW, 1.0, 3, 3, ["lease_found"], id="renewal at a new leader"),
        pytest.param(Action.RENEW, 1.0, 1, 2, [], id="renewal at a replaced leader"),
        pytest.param(Action.RENEW, 4.0, 2, 2, [], id="renewal after the TTL"),
        pytest.param(Action.TIME_TO_LIVE, 1.0, 2, 2, ["lease_found"], id="time to live"),
        pytest.param(Action.TIME_TO_LIVE, 1.0, 2, 3, [], id="time to live during a leader change"),
    ],
)
def test_lease_not_found_error_for_a_live_lease_is_a_violation_unless_the_leader_may_have_changed(
    action: Action, start: float, term: int, later_term: int, expected: list[str]
) -> None:
    later = call(Action.READ, start + 1, True, term=later_term)
    assert violated(call(action, start, False, term=term), later) == expected


def test_lease_that_expires_early_is_reported_as_a_ttl_violation_and_not_also_as_a_missing_lease() -> None:
    assert violated(call(Action.RENEW, 1.0, False), call(Action.ATTACH, 1.2, False)) == ["lease_ttl"]


@pytest.mark.parametrize(
    ("action", "count", "interval", "polls_per_term", "expected"),
    [
        pytest.param(Action.POLL, 250, 0.1, 250, ["lease_expires"], id="overdue"),
        pytest.param(Action.POLL, 220, 0.1, 250, [], id="not long enough"),
        pytest.param(Action.POLL, 20, 2.0, 200, [], id="slow machine"),
        pytest.param(Action.POLL, 600, 0.1, 150, [], id="leader changes"),
        pytest.param(Action.READ, 250, 0.1, 250, [], id="during faults"),
    ],
)
def test_checker_reports_a_long_overdue_lease_expiry_only_if_the_cluster_was_stable(
    action: Action, count: int, interval: float, polls_per_term: int, expected: list[str]
) -> None:
    polls = (call(action, 1 + number * interval, True, term=2 + number // polls_per_term) for number in range(count))
    assert violated(*polls) == expected


@pytest.mark.parametrize(
    ("first_holder", "start", "lock", "expected"),
    [
        pytest.param([], 2.0, "x", ["mutual_exclusion"], id="held"),
        pytest.param([], 2.0, "y", [], id="different lock"),
        pytest.param([], 4.0, "x", [], id="TTL is over"),
        pytest.param([call(Action.RENEW, 3.0, True)], 5.0, "x", ["mutual_exclusion"], id="renewed"),
        pytest.param([call(Action.REVOKE, 1.9, None)], 2.0, "x", [], id="release without a response"),
    ],
)
def test_checker_reports_a_violation_if_two_clients_hold_the_same_lock_at_the_same_time(
    first_holder: list[LeaseCall], start: float, lock: str, expected: list[str]
) -> None:
    second = (call(Action.GRANT, start - 0.2, True, lease=2), call(Action.LOCK, start, True, lease=2, lock=lock))
    assert violated(call(Action.LOCK, 0.3, True, lock="x"), *first_holder, *second) == expected
