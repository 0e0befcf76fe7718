"""The Lock service, tested on a member with a simulated event loop."""

from __future__ import annotations

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.errors import NoLeader
from pyetcd.pb import lock_pb2 as lock
from pyetcd.state.mvcc.value_cache import ValueCache
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.concurrency_member import ConcurrencyMember
from tests.api.rpc.recorded_call import RecordedCall
from tests.examples import examples

OK = (0, "")


def refused(text: str) -> tuple[int, str]:
    return (int(Code.UNKNOWN), text)


def test_waiters_acquire_the_lock_in_order() -> None:
    standing = ConcurrencyMember()
    first, second, third = (standing.lock(lease) for lease in (1, 2, 3))
    assert (first.status, second.status, third.status) == (OK, None, None)
    assert first.sent[0].key == b"l/1"
    standing.unlock(b"l/1")
    assert (second.status, third.status) == (OK, None)
    assert second.sent[0].header.revision == standing.member.store.revision
    standing.unlock(b"l/2")
    assert third.status == OK
    assert not standing.sessions.waiting
    assert standing.hub.watcher_count == standing.hub.stream_count == 0


def test_lock_is_acquired_behind_a_long_queue_without_a_value_cache() -> None:
    standing = ConcurrencyMember()
    standing.member.store.values = ValueCache(0)
    for number in range(130):
        standing.put(b"l/other%d" % number, b"")
    waiter = standing.lock(1)
    assert waiter.status is None
    standing.delete(b"l/o", b"l/p")
    assert waiter.status == OK


def test_server_grants_a_60_second_lease_for_a_lock_request_that_has_no_lease() -> None:
    standing = ConcurrencyMember()
    key = standing.lock(0).sent[0].key
    lease = int(key.removeprefix(b"l/"), 16)
    assert standing.member.lessor.time_to_live(lease, standing.member.now()) == (60, 59, [key])


def test_canceled_waiter_is_removed_from_the_queue() -> None:
    standing = ConcurrencyMember()
    _, second, third = (standing.lock(lease) for lease in (1, 2, 3))
    standing.hang_up(second)
    assert standing.keys() == [b"l/1", b"l/3"]
    standing.unlock(b"l/1")
    assert third.status == OK


def test_lock_request_leaves_the_queue_even_if_canceled_before_its_key_is_written() -> None:
    """Whether the caller has to wait is unknown until its transaction is on disk."""
    standing = ConcurrencyMember()
    standing.lock(1)
    standing.world.log.complete, complete = lambda *_: None, standing.world.log.complete  # type: ignore[method-assign]
    call: Any = RecordedCall(lock.LockResponse)
    standing.locks.lock(call, lock.LockRequest(name=b"l", lease=2).SerializeToString())
    standing.world.loop.run()
    call.reset()
    standing.world.log.complete = complete  # type: ignore[method-assign]
    standing.world.settle()
    assert standing.keys() == [b"l/1"]


def test_canceling_a_lock_request_that_has_acquired_the_lock_does_not_delete_the_lock_key() -> None:
    """The holder may already have acquired the lock with the same lease, so only the lease can release the lock."""
    standing = ConcurrencyMember()
    call: Any = RecordedCall(lock.LockResponse)
    standing.locks.lock(call, lock.LockRequest(name=b"l", lease=2).SerializeToString())
    standing.world.loop.run()
    call.reset()
    standing.world.settle()
    assert standing.keys() == [b"l/2"]


def test_waiter_with_a_revoked_lease_fails_when_it_reaches_the_front_of_the_queue() -> None:
    standing = ConcurrencyMember()
    standing.lock(1)
    second = standing.lock(2)
    standing.revoke(2)
    assert second.status is None
    standing.unlock(b"l/1")
    assert second.status == refused("mutex: session is expired")


def test_lock_errors_have_the_same_grpc_status_and_message_as_in_etcd() -> None:
    standing = ConcurrencyMember(max_txn_ops=2)
    assert standing.lock(404).status == refused("etcdserver: requested lease not found")
    assert standing.unlock(b"").status == refused("etcdserver: key is not provided")
    assert standing.unlock(b"nobody").status == OK
    small = ConcurrencyMember(max_txn_ops=1)
    assert small.lock(1).status == refused("etcdserver: too many operations in txn request")


def test_waiter_leaves_the_lock_queue_after_a_no_leader_error() -> None:
    standing = ConcurrencyMember()
    standing.lock(1)
    second = standing.lock(2)
    standing.member.linearizable = lambda action, call, size: action(NoLeader())  # type: ignore[method-assign,assignment]
    standing.unlock(b"l/1")
    assert second.status == refused("etcdserver: no leader")
    assert standing.keys() == []


def test_waiting_lock_request_fails_when_the_server_stops() -> None:
    """The lock keys remain in the store."""
    standing = ConcurrencyMember()
    standing.lock(1)
    second = standing.lock(2)
    standing.sessions.end_all(Code.UNAVAILABLE, "etcdserver: server stopped")
    standing.world.settle()
    assert second.status == (Code.UNAVAILABLE, "etcdserver: server stopped")
    assert standing.keys() == [b"l/1", b"l/2"]
    assert not standing.sessions.waiting


def test_names_with_a_common_prefix_are_different_locks() -> None:
    standing = ConcurrencyMember()
    assert [standing.lock(1, name).status for name in (b"a", b"a/b", b"", b"a0")] == [OK] * 4
    assert standing.lock(2, b"a").status is None  # a/b/1 has the prefix a/, so it blocks the lock as in etcd
    standing.unlock(b"a/1")
    assert standing.keys() == [b"a/b/1", b"/1", b"a0/1", b"a/2"]


acts = st.lists(st.tuples(st.sampled_from(["lock", "unlock", "hang up", "revoke"]), st.integers(1, 6)), max_size=40)


@given(acts)
@settings(deadline=None, max_examples=examples(60))
def test_lock_ownership_matches_a_fifo_queue_model(story: list[tuple[str, int]]) -> None:
    """The model is a list. Locking appends the caller, and an unlock, cancel or lease revocation removes the caller."""
    standing = ConcurrencyMember()
    line: list[int] = []
    calls: dict[int, Any] = {}
    revoked: set[int] = set()
    for act, lease in story:
        waits = lease in line and line[0] != lease
        if act == "lock" and lease not in line and lease not in revoked:
            calls[lease] = standing.lock(lease)
            line.append(lease)
        elif act == "hang up" and waits and calls[lease].open:
            standing.hang_up(calls[lease])
            line.remove(lease)
        elif act == "unlock" and line and line[0] == lease:
            standing.unlock(b"l/%x" % lease)
            line.remove(lease)
        elif act == "revoke" and lease not in revoked:
            standing.revoke(lease)
            revoked.add(lease)
            if lease in line:
                line.remove(lease)
        assert standing.keys() == [b"l/%x" % lease for lease in line]
        open_calls = {lease for lease in line if calls[lease].open}
        assert open_calls == set(line[1:])
    assert all(calls[lease].status == OK for lease in line[:1])
    assert len(standing.sessions.waiting) == sum(call.open for call in calls.values())
