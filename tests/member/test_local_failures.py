"""A failure of one member's disk is never the result of a log entry, and is never only logged."""

import pytest

from pyetcd.errors import DamagedState, DiskFailure, NotEnoughStarted, Stopped
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.cluster import membership_changes
from pyetcd.state.mvcc.backend import Bucket
from tests.member.stepped import MEMBER_ID, World
from tests.member.stepped_cluster import SteppedCluster

PUT = {"request_put": {"key": b"k", "value": b"new"}}
OLD = {"request_range": {"key": b"k", "revision": 2}}


def failing(error):
    def fail(*_):
        raise error

    return fail


def propose(world, field, request):
    results = []
    world.member.propose(field, request.SerializeToString(), request, results.append)
    world.settle()
    return results


@pytest.fixture
def world():
    world = World()
    world.elect()
    for key in (b"k", *[b"other"] * 10):
        world.put(key)
    world.settle()
    return world


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("txn", rpc.TxnRequest(success=[PUT, OLD])),
        ("txn", rpc.TxnRequest(success=[PUT] + [OLD] * 1001)),
        ("compaction", rpc.CompactionRequest(revision=3)),
    ],
    ids=["transaction", "large transaction", "compaction"],
)
def test_read_error_stops_the_member_before_the_applied_index_advances(world, monkeypatch, field, message):
    world.put(b"k")
    world.settle()
    values = world.member.store.values
    values.replace_contents(values)  # drops the overwritten values, so that the old revision needs the database
    applied = world.member.applied_index
    with monkeypatch.context() as patch:
        patch.setattr(type(world.backend), "get", failing(DamagedState()))
        results = propose(world, field, message)
    results += [world.refused(b"later")]
    assert [type(each) for each in world.crashes + results] == [DamagedState, Stopped, Stopped]
    assert world.member.applied_index == applied == int.from_bytes(world.backend.get(Bucket.META, CONSISTENT_INDEX))


def test_follower_applies_a_transaction_without_executing_its_reads():
    cluster = SteppedCluster()
    for _ in range(2):
        cluster.first.propose("put", rpc.PutRequest(key=b"k"))
    cluster.run(0.2)
    backend = cluster.second.member.backend
    for key, _ in backend.scan(Bucket.KEY, b"", None):
        backend.delete(Bucket.KEY, key)
    cluster.first.propose("txn", rpc.TxnRequest(success=[OLD, PUT]))
    cluster.run(0.2)
    assert cluster.second.member.store.revision == 4


def test_failed_commit_of_a_compaction_stops_writes_and_releases_the_waiting_clients(world, monkeypatch):
    world.compactor.batch_limit, world.compactor.on_error = 1, world.member.background_work_failed
    propose(world, "compaction", rpc.CompactionRequest(revision=11))
    ended = []
    world.compactor.when_idle(lambda: ended.append(world.compactor.failure))
    monkeypatch.setattr(type(world.backend), "commit", failing(DiskFailure()))
    world.loop.advance(1)
    assert [type(each) for each in (*ended, world.refused(b"later"))] == [DiskFailure, DiskFailure]


def test_failed_wal_write_does_not_fail_a_stored_write_that_waits_to_be_applied(world, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(type(world.backend), "is_stalled", lambda backend: True)
        stored = world.put(b"stored")
        world.settle()
        lost = world.put(b"lost")
        world.loop.run()
        world.log.complete(DiskFailure())
    world.loop.advance(1)
    assert (stored[0].revision, type(lost[0]), world.member.store.get(b"lost")) == (13, DiskFailure, None)


def test_exception_after_a_wal_write_stops_the_member(world, monkeypatch):
    monkeypatch.setattr(type(world.member.engine), "persisted", failing(KeyError()))
    world.put(b"k")
    world.settle()
    assert [type(error) for error in world.crashes] == [KeyError]


def test_committed_removal_of_the_last_voter_is_rejected(world):
    results = []
    world.member.propose_conf_change(membership_changes.removal(MEMBER_ID), results.append)
    world.settle()
    assert [type(result) for result in results] == [NotEnoughStarted]
    assert MEMBER_ID in world.member.membership.members
