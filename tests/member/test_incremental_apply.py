"""An entry that changes many keys is applied over many event loop iterations, and other requests run in between."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from pyetcd.errors import DamagedState, Stopped, Timeout, TooManyRequests
from pyetcd.member import applier
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply import large_requests
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.range_types import Query
from tests.api.rpc.watch_member import WatchMember
from tests.state.small_slices import ONE_KEY_A_TURN, small_slices

KEYS = 30
EVERYTHING = Query(b"k", b"l")


@pytest.fixture(autouse=True)
def one_key_a_turn() -> Iterator[None]:
    """Process one key in each time slice, and apply every request incrementally."""
    with small_slices(ONE_KEY_A_TURN):
        yield


class Busy(WatchMember):
    """A member with KEYS keys on lease 5 and no keys on lease 6. ``turn`` runs one event loop iteration."""

    def __init__(self) -> None:
        super().__init__()
        self.grant(5, 60)
        self.grant(6, 60)
        for at in range(KEYS):
            request = rpc.PutRequest(key=b"k%02d" % at, value=b"v", lease=5)
            self.member.propose("put", request.SerializeToString(), request, lambda _: None)
        self.world.settle()

    def turn(self) -> None:
        turns = self.world.loop.turns
        for _ in range(len(turns)):
            turns.popleft()()
        while self.world.log.waiting:
            self.world.log.complete()

    def propose(self, field: str, request: Any) -> list[Any]:
        results: list[Any] = []
        self.member.propose(field, request.SerializeToString(), request, results.append)
        return results

    def begin(self, field: str, request: Any) -> list[Any]:
        """Propose a request, and run until its first time slices have been applied."""
        results = self.propose(field, request)
        while not self.member.store.has_draft:
            self.turn()
        assert not results
        return results

    def count(self) -> int:
        return self.member.store.range(EVERYTHING).count


def delete_txn() -> rpc.TxnRequest:
    request = rpc.TxnRequest()
    request.compare.add(key=b"k", range_end=b"l", target=1, result=1, create_revision=1)  # type: ignore[arg-type]
    operation = request.success.add().request_delete_range
    operation.key, operation.range_end = b"k", b"l"
    return request


LONG: dict[str, Any] = {
    "delete_range": rpc.DeleteRangeRequest(key=b"k", range_end=b"l"),
    "lease_revoke": rpc.LeaseRevokeRequest(ID=5),
    "txn": delete_txn(),
}


@pytest.mark.parametrize("field", LONG)
def test_renewals_reads_and_proposals_continue_while_a_large_entry_is_being_applied(field: str) -> None:
    busy = Busy()
    session, renewals = busy.keep_alive()
    watching, watch = busy.watch()
    busy.create(watching, b"k", range_end=b"l")
    watch.take()
    revision = busy.member.store.revision
    results = busy.begin(field, LONG[field])
    turns, behind = 0, []
    while busy.member.store.has_draft:
        session.message(rpc.LeaseKeepAliveRequest(ID=6).SerializeToString())
        assert [reply.TTL for reply in renewals.take()] == [60]
        assert (busy.count(), busy.member.store.revision, watch.take()) == (KEYS, revision, [])
        behind.append(busy.propose("put", rpc.PutRequest(key=b"behind", value=b"%d" % turns)))
        busy.turn()
        turns += 1
    assert turns > KEYS / 4 and busy.member.commit_index > busy.member.applied_index and not any(behind)
    busy.world.settle()
    assert results[0].revision == revision + 1 and busy.count() == 0
    assert [answer.revision for (answer,) in behind] == [revision + 2 + at for at in range(turns)]
    (response,) = watch.take()
    assert [event.kv.key for event in response.events] == [b"k%02d" % at for at in range(KEYS)]
    assert (5 in busy.member.lessor) is (field != "lease_revoke") and busy.member.lessor.keys(5) == []
    busy.member.store.check()
    busy.member.lessor.check()
    busy.hub.check()


def test_watch_gets_no_progress_response_until_all_events_of_a_large_delete_are_sent() -> None:
    busy = Busy()
    watching, watch = busy.watch()
    busy.create(watching, b"k", range_end=b"l")
    revision = busy.member.store.revision
    busy.begin("delete_range", LONG["delete_range"])
    while busy.member.store.has_draft:
        busy.turn()
    watch.take()
    assert busy.hub.notifying and busy.member.store.revision == revision + 1
    while busy.hub.notifying:
        watching.message(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()).SerializeToString())
        busy.create(watching, b"k", range_end=b"l")
        busy.turn()
    busy.world.settle()
    watching.message(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()).SerializeToString())
    told = [(len(r.events), r.created, r.header.revision) for r in watch.take()]
    assert [each for each in told if not each[1]] == [(KEYS, False, revision + 1), (0, False, revision + 1)]


def test_large_entry_is_applied_even_if_its_request_times_out() -> None:
    busy = Busy()
    results = busy.begin("delete_range", LONG["delete_range"])
    turns, busy.world.loop.turns = busy.world.loop.turns, type(busy.world.loop.turns)()
    busy.world.loop.advance(8.0)
    assert [type(each) for each in results] == [Timeout]
    busy.world.loop.turns.extend(turns)
    busy.world.settle()
    assert busy.count() == 0 and len(results) == 1


def test_member_finishes_applying_a_large_raft_entry_before_stopping() -> None:
    busy = Busy()
    results = busy.begin("delete_range", LONG["delete_range"])
    stopped: list[int] = []
    busy.member.stop(lambda: stopped.append(busy.count()))
    busy.turn()
    assert not stopped
    busy.world.settle()
    assert stopped == [0] and isinstance(results[0], ApplyResult)


def test_member_replays_a_large_entry_if_it_crashed_while_applying_that_entry() -> None:
    """Until the replay, the store has the state from before the entry."""
    busy = Busy()
    busy.begin("delete_range", LONG["delete_range"])
    behind = busy.propose("put", rpc.PutRequest(key=b"behind"))
    for _ in range(5):
        busy.turn()
    assert busy.member.store.has_draft and not behind
    busy.world.restart()
    store = busy.world.member.store
    assert store.range(EVERYTHING).count == KEYS
    busy.world.elect()
    assert store.range(EVERYTHING).count == 0 and store.get(b"behind") is not None
    assert not busy.world.crashes
    store.check()


def test_new_proposals_are_rejected_when_too_many_proposals_are_queued_behind_a_large_entry(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(applier, "MAX_APPLY_BACKLOG", 3)
    busy = Busy()
    busy.begin("delete_range", LONG["delete_range"])
    waiting = [busy.propose("put", rpc.PutRequest(key=b"behind")) for _ in range(4)]
    busy.turn()
    refused = busy.propose("put", rpc.PutRequest(key=b"behind"))
    busy.turn()
    assert type(refused[0]) is TooManyRequests and not any(waiting)
    busy.world.settle()
    assert all(waiting) and busy.propose("put", rpc.PutRequest(key=b"behind")) == []


def test_store_stays_consistent_when_compaction_and_hashing_overlap_a_large_delete() -> None:
    busy = Busy()
    for at in range(10):
        busy.put(b"k%02d" % at, b"again")
    store = busy.member.store
    expected = store.hash_kv(0)
    busy.propose("compaction", rpc.CompactionRequest(revision=store.revision - 2))
    results = busy.propose("delete_range", LONG["delete_range"])
    while not store.has_draft:
        busy.turn()
    assert store.hash_kv(expected.hash_revision).hash_revision == expected.hash_revision
    busy.turn()
    assert store.has_draft and not results
    busy.world.loop.advance(10.0)
    busy.world.settle()
    assert store.compaction is None and results[0].revision == store.revision
    store.check()


def test_member_finishes_a_large_delete_before_it_applies_a_write_from_a_migration() -> None:
    """During a migration, the member copies each revision of the source cluster as one Raft entry."""
    busy = Busy()
    busy.begin("delete_range", LONG["delete_range"])
    revision = busy.member.store.revision + 2
    request = mirror.MirrorRequest(revision=revision)
    request.events.add().kv.key = b"k00"
    request.events[0].kv.create_revision = request.events[0].kv.mod_revision = revision
    request.events[0].kv.version = 1
    result = busy.propose("mirror", request)
    busy.turn()
    assert not result
    busy.world.settle()
    assert (result[0].body, busy.count(), busy.member.store.revision) == (b"", 1, revision)


def test_readers_never_see_a_partly_applied_revision_during_a_migration() -> None:
    """The member applies the revision over several event loop iterations."""
    busy = Busy()
    revision = busy.member.store.revision + 1
    request = mirror.MirrorRequest(revision=revision, ended_leases=[5])
    for at in range(KEYS):
        request.events.add(type=1).kv.key = b"k%02d" % at  # type: ignore[arg-type]
    made = request.events.add().kv
    made.key, made.create_revision, made.mod_revision, made.version, made.lease = b"k00", revision, revision, 1, 6
    result, turns = busy.begin("mirror", request), 0
    while busy.member.store.has_draft:
        assert busy.count() == KEYS
        busy.turn()
        turns += 1
    busy.world.settle()
    assert (result[0].body, busy.count(), busy.member.store.revision) == (b"", 1, revision) and turns > 5
    assert 5 not in busy.member.lessor and busy.member.lessor.keys(6) == [b"k00"]
    busy.member.store.check()


def test_error_while_applying_a_large_entry_crashes_the_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """The entry's changes are already in the revision history, and the entry can be replayed from the WAL."""
    busy = Busy()

    def damaged(*_: object) -> None:
        raise DamagedState("a table cannot be read")

    monkeypatch.setattr(large_requests, "detach", damaged)
    results = busy.propose("txn", LONG["txn"])
    busy.world.settle()
    assert [type(error) for error in busy.world.crashes] == [DamagedState]
    assert [type(result) for result in results] == [Stopped]


def test_slow_batch_of_entries_is_applied_over_several_event_loop_iterations() -> None:
    """In this test, each clock read advances the time by one millisecond."""
    busy = Busy()
    results = [busy.propose("put", rpc.PutRequest(key=b"a%d" % at)) for at in range(20)]

    busy.world.loop.cost_of_now = 0.001
    revision, done = busy.member.store.revision, []
    while not all(results):
        busy.turn()
        done.append(sum(map(bool, results)))
        assert busy.member.store.revision == revision + done[-1]
    assert len(set(done)) > 3 and [result[0].revision - revision for result in results] == list(range(1, 21))


def test_member_stops_applying_a_large_entry_when_a_snapshot_replaces_its_database() -> None:
    """Otherwise the rest of the entry would change the new database while the snapshot is still being logged."""
    busy = Busy()
    busy.begin("delete_range", LONG["delete_range"])
    busy.member.applier.reset_after_snapshot()
    while busy.world.loop.turns:
        busy.turn()
    assert not busy.member.applier.busy
    assert busy.count() == KEYS


def test_member_accepts_requests_again_when_an_installed_snapshot_clears_its_apply_backlog(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(applier, "MAX_APPLY_BACKLOG", 0)
    busy = Busy()
    busy.begin("delete_range", LONG["delete_range"])
    busy.propose("put", rpc.PutRequest(key=b"behind"))
    busy.turn()
    assert isinstance(busy.member.availability.proposal_error, TooManyRequests)
    busy.member.applier.reset_after_snapshot()
    assert busy.member.availability.proposal_error is None


def test_lease_renewal_on_a_single_node_waits_until_the_lease_grant_is_applied() -> None:
    """The renewal must not report that the lease is missing."""
    busy = Busy()
    busy.begin("delete_range", LONG["delete_range"])
    busy.propose("lease_grant", rpc.LeaseGrantRequest(ID=9, TTL=60))
    busy.turn()
    session, call = busy.keep_alive()
    session.message(rpc.LeaseKeepAliveRequest(ID=9).SerializeToString())
    assert call.sent == []
    busy.world.settle()
    assert [response.TTL for response in call.sent] == [60]
