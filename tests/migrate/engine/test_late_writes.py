"""A write that the engine has given up fails when it arrives, is undone, or blocks the switch."""

import socket
from contextlib import contextmanager
from unittest.mock import Mock

import grpc
import pytest
from pyetcd.migrate.engine import silent_members
from pyetcd.migrate.engine.abandoned_writes import Recipient
from pyetcd.migrate.engine.destination import LATE_WRITE
from pyetcd.migrate.engine.handover import review_unanswered_writes
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.fencing.migration_lock import LOCK_PREFIX
from pyetcd.migrate.switch.options import CutoverOptions
from pyetcd.migrate.switch.streams import EngineStream

from pyetcd.grpc_client.pipelined_calls import CallAbandoned, PendingCall, PipelinedCalls
from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN
from pyetcd.remote_cluster.errors import WriteOutcomeUnknown
from tests.migrate.engine.test_engine import contents
from tests.migrate.engine.test_engine import pair as pair
from tests.migrate.workload import until

both_modes = pytest.mark.parametrize("exact", [True, False], ids=["in lockstep", "renumbered"])


@pytest.fixture(autouse=True)
def no_wait_for_arrivals(monkeypatch):
    monkeypatch.setattr(silent_members, "ARRIVAL_SECONDS", 0)


def begin(pair, exact):
    pair.here.put(b"old", b"1")
    pair.here.put(b"stable", b"1")
    pair.begin(exact=exact)
    if not exact:
        pair.destination.leave_lockstep("a test")
        pair.catch_up()


def waiting_changes(pair):
    pair.origin.retain(pair.destination.position)
    assert until(lambda: pair.origin.backlog.last == pair.here.revision())
    return pair.origin.changes(pair.destination.position)


def abandon_writes(pair, error=CallAbandoned, *, is_killed=False):
    """Replicate to a relay that keeps the requests, and return them."""
    held = []

    def start(connection, request, timeout):
        held.append(rpc.TxnRequest.FromString(request))
        call = PendingCall(connection, 0)
        call.status = error(grpc.StatusCode.UNAVAILABLE, "no response")
        return call

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PipelinedCalls, "start", start)
        if is_killed:
            abandoned = pair.destination.ownership.abandoned
            patch.setattr(abandoned, "record_outcomes", lambda *_: abandoned._close_file())
        with pytest.raises(WriteOutcomeUnknown):
            pair.destination.apply(waiting_changes(pair))
    return held


def deliver(pair, held):
    pair.destination.ownership.sent.clear()  # The engine does this whenever it has saved its state.
    return any([pair.there.call(TXN, each, rpc.TxnResponse).succeeded for each in held])


def delete_and_replicate(pair, key):
    pair.here.txn({}, [key])
    pair.catch_up()


@contextmanager
def silent_member(pair, monkeypatch, member=0):
    monkeypatch.setattr(silent_members, "IDENTITY_TIMEOUT_SECONDS", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        recipient = Recipient(url, member or pair.target.status().header.member_id)
        pair.destination.ownership.abandoned.record_outcomes(["00"], recipient)
        yield recipient


def risks(pair):
    return review_unanswered_writes(pair.destination, lambda: None).risks


@both_modes
def test_late_update_of_a_deleted_key_fails(pair, exact):
    begin(pair, exact)
    pair.here.put(b"old", b"2")
    held = abandon_writes(pair)
    delete_and_replicate(pair, b"old")
    assert not deliver(pair, held)


@pytest.mark.parametrize(("changed", "exact"), [(b"old", True), (LOCK_PREFIX, True), (LOCK_PREFIX, False)])
def test_late_creation_fails_after_a_busy_key_has_changed_or_a_cutover_has_begun(pair, changed, exact):
    pair.here.put(b"old", b"0")
    begin(pair, exact)
    pair.here.put(b"job", b"1")
    held = abandon_writes(pair)
    pair.here.put(changed, b"2")
    delete_and_replicate(pair, b"job")
    assert not deliver(pair, held)


@both_modes
@pytest.mark.parametrize("ending", ["continued", "stopped", "killed"])
def test_late_creation_is_undone_and_is_not_blamed_on_a_client(pair, exact, ending):
    begin(pair, exact)
    pair.engine.save()
    pair.here.txn({b"job": b"1", b"task": b"1"}, [])
    held = abandon_writes(pair, is_killed=ending == "killed")
    if ending != "continued":
        pair.restart()
    delete_and_replicate(pair, b"job")
    delete_and_replicate(pair, b"task")
    assert deliver(pair, held)
    pair.catch_up()
    ownership = pair.destination.ownership
    assert contents(pair.there) == contents(pair.here)
    assert not (ownership.foreign_keys or ownership.foreign_writes or ownership.replaced.count)
    pair.engine.save()
    pair.restart()
    assert not exact or pair.engine.status(0)["lockstep_end"]["reason"] == LATE_WRITE


def test_other_value_of_a_client_stays_although_a_write_of_its_key_was_abandoned(pair):
    begin(pair, exact=True)
    pair.here.put(b"job", b"1")
    abandon_writes(pair)
    delete_and_replicate(pair, b"job")
    pair.there.put(b"job", b"mine")
    pair.catch_up()
    assert pair.destination.ownership.foreign_keys == {b"job"} and b"job" in contents(pair.there)


@pytest.mark.parametrize(("error", "count"), [(CallAbandoned, 1), (CallEnded, 0)], ids=["timeout", "closed by peer"])
def test_only_a_timeout_marks_a_member_and_its_next_response_releases_it(pair, error, count):
    begin(pair, exact=True)
    pair.here.put(b"job", b"1")
    abandon_writes(pair, error)
    assert len(pair.destination.ownership.abandoned.unanswered) == count
    assert until(lambda: not risks(pair))


def test_silent_member_blocks_a_switch_across_restarts_unless_the_risk_is_accepted(pair, monkeypatch):
    begin(pair, exact=True)
    with silent_member(pair, monkeypatch) as recipient:
        pair.restart()
        with pytest.raises(MigrateError, match=f"unanswered writes.*etcdctl member remove {recipient.member:x}"):
            EngineStream(pair.engine, CutoverOptions(), may_compact=True).hand_over(Mock())
        accepted = CutoverOptions(accept_unanswered_writes=True)
        assert EngineStream(pair.engine, accepted, may_compact=True).hand_over(Mock())["lockstep"]


def test_silent_member_is_released_when_it_has_exited_or_was_removed(pair, monkeypatch):
    begin(pair, exact=True)
    with silent_member(pair, monkeypatch):
        assert risks(pair)
    with silent_member(pair, monkeypatch, member=0xDEAD):
        assert not risks(pair)
