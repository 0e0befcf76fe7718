"""Examples of the rules in docs/protocol/lease.md."""

from __future__ import annotations

import pytest

from pyetcd.errors import LeaseNotFound, LeaseTTLTooLarge
from pyetcd.pb.lease_pb2 import Lease as LeaseRecord
from pyetcd.state.lease.lease import MAX_TTL, REVOKE_RATE
from pyetcd.state.lease.lessor import RETRY_SECONDS, Lessor
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend


def primary(**options: float) -> Lessor:
    lessor = Lessor(MemoryBackend(), **options)  # type: ignore[arg-type]
    lessor.promote(0.0, 0.0)
    return lessor


@pytest.mark.parametrize(("asked", "given"), [(-5, 2), (0, 2), (1, 2), (2, 2), (3, 3), (MAX_TTL, MAX_TTL)])
def test_ttl_below_the_minimum_is_increased_to_the_minimum(asked: int, given: int) -> None:
    assert primary(min_ttl=2).grant(1, asked, 0.0) == given


def test_ttl_above_the_maximum_is_rejected() -> None:
    with pytest.raises(LeaseTTLTooLarge):
        primary().grant(1, MAX_TTL + 1, 0.0)


def test_grant_with_id_zero_is_rejected() -> None:
    with pytest.raises(LeaseNotFound):
        primary().grant(0, 5, 0.0)


def test_grant_with_both_a_duplicate_id_and_an_excessive_ttl_fails_with_ttl_too_large() -> None:
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    with pytest.raises(LeaseTTLTooLarge):
        lessor.grant(1, MAX_TTL + 1, 0.0)


def test_revoke_returns_the_attached_keys_in_ascending_order() -> None:
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    for key in (b"c", b"a", b"b\xff", b"b"):
        lessor.attach(1, key)
    assert lessor.revoke(1) == [b"a", b"b", b"b\xff", b"c"]
    assert lessor.lease_of_key(b"a") == 0


def test_key_is_attached_to_at_most_one_lease() -> None:
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    lessor.grant(2, 5, 0.0)
    lessor.attach(1, b"k")
    lessor.attach(2, b"k")
    assert (lessor.keys(1), lessor.keys(2), lessor.lease_of_key(b"k")) == ([], [b"k"], 2)
    lessor.detach(1, b"k")
    assert lessor.lease_of_key(b"k") == 2


def test_remaining_ttl_is_truncated_to_whole_seconds() -> None:
    lessor = primary()
    lessor.grant(1, 10, 0.0)
    remaining = [lessor.time_to_live(1, now) for now in (0.0, 0.1, 1.0, 8.5, 9.5, 10.0, 10.9, 11.5)]
    assert [answer and answer[1] for answer in remaining] == [9, 9, 8, 1, 0, 0, 0, -1]


def test_expired_leases_are_listed_in_expiry_order_until_they_are_revoked() -> None:
    lessor = primary()
    for id in range(1, 6):
        lessor.grant(id, 10 - id, 0.0)
    assert lessor.expired(4.9) == []
    assert lessor.expired(20.0, limit=2) == [5, 4]
    assert lessor.expired(20.0) == [3, 2, 1]
    assert lessor.expired(20.0 + RETRY_SECONDS / 2) == []
    lessor.revoke(3)
    assert sorted(lessor.expired(20.0 + RETRY_SECONDS)) == [1, 2, 4, 5]


def test_one_expiry_pass_returns_at_most_500_leases() -> None:
    lessor = primary()
    for id in range(1, 700):
        lessor.grant(id, 5, 0.0)
    assert (len(lessor.expired(5.0)), len(lessor.expired(5.0))) == (500, 199)


def test_renewal_postpones_expiry() -> None:
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    assert lessor.renew(1, 4.0) == 5
    assert lessor.expired(8.9) == []
    assert lessor.expired(9.0) == [1]


def test_renewal_resets_a_lease_to_its_checkpointed_ttl_if_the_checkpoint_was_not_cleared() -> None:
    """etcd behaves the same way when checkpoints have been disabled and an old checkpoint remains."""
    lessor = primary()
    lessor.grant(1, 10, 0.0)
    lessor.checkpoint(1, 3, 0.0)
    lessor.renew(1, 1.0)
    assert lessor.expired(3.9) == []
    assert lessor.expired(4.0) == [1]


def test_repeated_renewals_do_not_grow_the_expiry_queue() -> None:
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    for step in range(1000):
        lessor.renew(1, step * 1.0)
        assert lessor.expired(step * 1.0) == []
    lessor.check()


def test_renewal_of_an_expired_lease_waits_for_revocation_and_then_finds_no_lease() -> None:
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    heard: list[int | None] = []
    lessor.add_revoke_waiter(1, lambda: heard.append(lessor.renew(1, 6.0)))
    lessor.revoke(1)
    assert heard == [None]


def test_renewal_of_an_expired_lease_stops_waiting_when_the_member_loses_leadership() -> None:
    """A renewal of an expired lease normally waits until the lease is revoked."""
    lessor = primary()
    lessor.grant(1, 5, 0.0)
    heard: list[bool] = []
    lessor.add_revoke_waiter(1, lambda: heard.append(lessor.primary))
    lessor.demote()
    lessor.promote(9.0, 0.0)
    assert heard == [False]


def test_leases_are_stored_in_the_etcd_record_format() -> None:
    backend = MemoryBackend()
    lessor = Lessor(backend)
    lessor.grant(5, 60, 0.0)
    lessor.grant(-2, 70, 0.0)
    lessor.checkpoint(-2, 9, 0.0)
    assert backend.scan(Bucket.LEASE, b"", None) == [
        (b"\0\0\0\0\0\0\0\x05", LeaseRecord(ID=5, TTL=60).SerializeToString()),
        (b"\xff\xff\xff\xff\xff\xff\xff\xfe", LeaseRecord(ID=-2, TTL=70, RemainingTTL=9).SerializeToString()),
    ]


def test_restart_resets_a_lease_to_its_full_or_checkpointed_ttl() -> None:
    backend = MemoryBackend()
    lessor = Lessor(backend)
    lessor.grant(1, 60, 0.0)
    lessor.grant(2, 60, 0.0)
    lessor.checkpoint(2, 20, 0.0)
    lessor.attach(1, b"k")
    again = Lessor(backend, min_ttl=2)
    again.load([(b"k", 1), (b"orphan", 99)])
    assert again.expired(1e9) == []
    again.promote(100.0, 1.0)
    assert again.time_to_live(1, 100.5) == (60, 60, [b"k"])
    assert again.time_to_live(2, 100.5) == (60, 20, [])
    assert again.lease_of_key(b"orphan") == 0
    assert again.leases(100.0) == [2, 1]
    again.check()


def test_increasing_the_minimum_ttl_also_affects_existing_leases() -> None:
    backend = MemoryBackend()
    Lessor(backend, min_ttl=1).grant(1, 1, 0.0)
    again = Lessor(backend, min_ttl=8)
    again.load()
    again.promote(0.0, 0.0)
    assert again.renew(1, 0.0) == 8


def test_only_leases_with_a_ttl_above_the_checkpoint_interval_are_checkpointed() -> None:
    lessor = primary(checkpoint_interval=300.0)
    lessor.grant(1, 1000, 0.0)
    lessor.grant(2, 300, 0.0)
    assert lessor.due_checkpoints(299.0) == []
    assert lessor.due_checkpoints(300.5) == [(1, 700)]
    lessor.checkpoint(1, 700, 301.0)
    assert lessor.due_checkpoints(600.0) == []
    assert lessor.due_checkpoints(601.0) == [(1, 399)]
    assert (lessor.has_checkpoint(1), lessor.has_checkpoint(2)) == (True, False)


def test_many_simultaneous_expirations_are_spread_out_after_a_leader_change() -> None:
    lessor = Lessor(MemoryBackend())
    count = 3 * REVOKE_RATE
    for id in range(1, count + 1):
        lessor.grant(id, 30, 0.0)
    lessor.promote(0.0, 1.0)
    lessor.check()
    ends = [0] * 8
    for second in range(len(ends)):
        while due := lessor.expired(31.0 + second + 1e-6):
            ends[second] += len(due)
            for id in due:
                lessor.revoke(id)
    assert sum(ends) == count
    assert max(ends) <= 3 * REVOKE_RATE // 4 + 1


def test_new_leader_does_not_spread_out_expirations_if_all_leases_can_be_revoked_within_one_second() -> None:
    lessor = Lessor(MemoryBackend())
    for id in range(1, REVOKE_RATE):
        lessor.grant(id, 30, 0.0)
    lessor.promote(0.0, 1.0)
    assert lessor.leases(0.0) == list(range(1, REVOKE_RATE))
    assert len(lessor.expired(31.0, limit=REVOKE_RATE)) == REVOKE_RATE - 1
