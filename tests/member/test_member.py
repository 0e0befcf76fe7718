"""The guarantees of a member, tested with a simulated event loop and disk."""

from __future__ import annotations

import pytest

from pyetcd.consensus.raft import SingleNodeEngine
from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType
from pyetcd.consensus.raft.engine import Engine
from pyetcd.consensus.raft.wal_records import Entry, HardState
from pyetcd.errors import DeadlineExceeded, DiskFailure, MemberExists, RequestTooLarge, Stopped, Timeout
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult, MembershipResult
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo
from tests.member.stepped import World


@pytest.fixture
def world() -> World:
    world = World()
    world.elect()
    return world


def test_newly_bootstrapped_single_node_is_the_leader_in_term_2_and_has_applied_two_entries(world: World) -> None:
    assert (world.member.term, world.member.applied_index, world.member.commit_index) == (2, 2, 2)
    assert world.member.leader == world.member.id


def test_writes_wait_until_a_leader_is_elected() -> None:
    world = World()
    results = world.put(b"k")
    world.loop.run()
    assert results == [] and world.log.entries == []
    world.elect()
    assert isinstance(results[0], ApplyResult)


def test_write_fails_at_its_deadline_if_there_is_no_leader() -> None:
    world = World()
    world.member.pending.watch_deadlines()
    results = world.put(b"k")
    world.loop.advance(7.1)
    assert [type(result) for result in results] == [DeadlineExceeded]


def test_requests_in_one_event_loop_iteration_become_separate_entries_in_one_wal_write(world: World) -> None:
    saves, index = world.log.saves, world.member.applied_index
    results = [world.put(b"k%d" % i) for i in range(5)]
    world.settle()
    assert world.log.saves - saves <= 2  # one write for the batch and one for the commit index
    assert world.member.applied_index == index + 5
    assert [r[0].revision for r in results] == [2, 3, 4, 5, 6]  # type: ignore[attr-defined]


def test_write_is_not_acknowledged_before_its_entry_is_on_disk(world: World) -> None:
    result = world.put(b"k")
    world.loop.run()
    assert len(world.log.waiting) == 1 and result == []
    assert world.member.store.get(b"k") is None
    world.log.complete()
    world.loop.run()
    assert isinstance(result[0], ApplyResult)


def test_member_sends_a_put_response_as_soon_as_the_wal_write_completes(world: World) -> None:
    """The member does not wait for the next event loop iteration."""
    left: list[int] = []
    result = world.put(b"k")
    world.member.flush_responses = lambda: left.append(len(result))
    world.loop.run()
    world.log.complete()
    assert left == [1]


def test_requests_that_arrive_during_a_wal_write_are_batched_into_the_next_write(world: World) -> None:
    first = world.put(b"a")
    world.loop.run()
    later = [world.put(b"b"), world.put(b"c")]
    world.loop.run()
    assert len(world.log.waiting) == 1
    world.log.complete()
    assert len(world.log.waiting[0][0].entries) == 2 and first and not any(later)
    world.settle()
    assert all(later)


def test_wal_write_error_fails_pending_and_new_writes(world: World) -> None:
    waiting = world.put(b"a")
    world.loop.run()
    behind = world.put(b"b")
    world.log.complete(OSError("no space left on device"))
    after = world.refused(b"c")
    assert [type(error) for error in (waiting[0], behind[0], after)] == [DiskFailure] * 3
    assert world.member.store.revision == 1


def test_write_times_out_on_a_stalled_disk_but_can_still_be_applied(world: World) -> None:
    result = world.put(b"k")
    world.loop.run()
    world.loop.advance(8.0)
    assert [type(r) for r in result] == [Timeout]
    world.settle()
    assert world.member.store.get(b"k") is not None and len(result) == 1


def test_oversized_request_is_rejected_before_it_reaches_the_wal(world: World) -> None:
    assert isinstance(world.refused(b"k", bytes(world.member.limits.max_request_bytes)), RequestTooLarge)
    assert world.put(b"k", bytes(world.member.limits.max_request_bytes - 100)) == []


def test_stop_finishes_in_flight_requests_and_rejects_new_requests(world: World) -> None:
    under_way = world.put(b"a")
    world.loop.run()
    stopped: list[bool] = []
    world.member.stop(lambda: stopped.append(True))
    assert isinstance(world.refused(b"b"), Stopped) and not stopped
    world.settle()
    assert isinstance(under_way[0], ApplyResult) and stopped == [True]


def test_restart_replays_unapplied_wal_entries(world: World) -> None:
    world.put(b"a")
    world.settle()
    world.put(b"b")
    world.loop.run()
    ready, _ = world.log.waiting[0]
    # The entries are on disk, but the process crashes before the write is reported.
    world.log.entries += [Entry(*e.row()) for e in ready.entries]
    world.restart()
    world.elect()
    assert world.member.store.get(b"b") is not None
    assert world.member.term == 3 and world.member.store.revision == 3


def test_each_restart_increments_the_term_by_one(world: World) -> None:
    for term in (3, 4, 5):
        world.restart()
        world.elect()
        assert world.member.term == term


def test_each_change_is_published_to_watchers_once_with_its_revision(world: World) -> None:
    world.put(b"a")
    world.put(b"b")
    world.settle()
    request = rpc.DeleteRangeRequest(key=b"a", range_end=b"c")
    world.member.propose("delete_range", request.SerializeToString(), request, lambda _: None)
    world.settle()
    assert world.hub.heard == [(2, 1), (3, 1), (4, 2)]


def test_rejected_membership_change_is_not_applied_to_the_raft_configuration(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    heard: list[ConfChange] = []
    monkeypatch.setattr(SingleNodeEngine, "apply_conf_change", lambda engine, change: heard.append(change))
    learner = membership_changes.addition(MemberInfo(77, ("http://l:1",), is_learner=True))
    results: list[object] = []
    for _ in range(2):
        world.member.propose_conf_change(learner, results.append)
        world.settle()
    assert [type(result) for result in results] == [MembershipResult, MemberExists]
    assert [(change.type, change.node_id) for change in heard] == [(ConfChangeType.ADD_LEARNER_NODE, 77)]


def test_member_reports_a_fatal_error_if_the_raft_log_contains_an_unknown_request(world: World) -> None:
    request = rpc.StatusRequest()
    world.member.propose("header", request.SerializeToString(), request, lambda _: None)
    world.settle()
    assert [type(e) for e in world.crashes] == [LookupError]


def test_member_rejects_new_writes_after_a_database_failure(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The member keeps the writes that are already in the WAL."""

    def commit() -> None:
        raise DiskFailure("full")

    monkeypatch.setattr(world.member.backend, "commit", commit)
    under_way = world.put(b"a")
    world.settle()
    assert isinstance(under_way[0], ApplyResult) and type(world.refused(b"b")) is DiskFailure
    assert world.member.store.get(b"a") is not None
    monkeypatch.undo()
    world.restart()
    world.elect()
    assert world.member.store.get(b"a") is not None and world.member.store.get(b"b") is None


def test_member_of_a_multi_node_cluster_reports_a_fatal_error_if_a_database_commit_fails(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A member that kept running could remain the leader and reject every write permanently."""

    def commit() -> None:
        raise DiskFailure("full")

    monkeypatch.setattr(world.member.backend, "commit", commit)
    monkeypatch.setattr(type(world.member.engine), "is_single_node", False)
    world.put(b"a")
    world.settle()
    assert [type(error) for error in world.crashes] == [DiskFailure]


def test_each_request_times_out_at_its_own_deadline_while_the_disk_is_stalled(world: World) -> None:
    """The second and third requests wait for the same write, but only the second reaches its deadline."""
    begun: list[tuple[float, list[object]]] = []
    for seconds in (0.0, 1.0, 5.9):
        world.loop.advance(seconds)
        begun.append((world.loop.time, world.put(b"k%d" % len(begun))))
    first, second, third = (results for _, results in begun)
    for began, results in begun[:2]:
        world.loop.advance(began + 6.99 - world.loop.time)
        assert results == []
        world.loop.advance(0.02)
        assert [type(result) for result in results] == [Timeout]
    world.settle()
    assert isinstance(third[0], ApplyResult) and len(first) == len(second) == 1
    assert world.member.pending.failed == 2 and world.member.pending.count() == 0


def test_every_component_uses_the_new_raft_engine_after_the_engine_is_replaced(world: World) -> None:
    """A component that kept the old engine would accept proposals and never commit them."""
    member, before = world.member, world.member.engine

    def successor(engine: Engine) -> Engine:
        last = engine.last_index
        following = SingleNodeEngine(engine.node_id, HardState(engine.term, engine.node_id, last), (), last)
        following.campaign()
        return following

    done: list[Engine] = []
    reads: list[object] = []
    earlier = world.put(b"earlier")
    member.switch_engine(successor, lambda: done.append(member.engine))
    world.settle()
    assert done == [member.engine] and member.engine is not before and isinstance(earlier[0], ApplyResult)
    later = world.put(b"later")
    member.linearizable(reads.append)
    world.settle()
    assert isinstance(later[0], ApplyResult) and reads == [None]
    assert member.applied_index == member.engine.last_index > before.last_index
    for part in (member, member.applier, member.pending, member.reads):
        assert not [name for name, value in vars(part).items() if value in (before, member.engine)]
