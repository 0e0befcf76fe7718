"""After an exception anywhere in a service, every request finishes exactly once and other requests continue.

Each request is repeated until it succeeds. In the first run, the first service function that is entered raises. In the
second run, the second function raises, and so on.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

from pyetcd.api import rpc as services
from pyetcd.pb import election_pb2, lock_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.watch.history_scan import HistoryScan
from tests.api.rpc.auth_setup import AuthCall, AuthWorld

ROOM = str(Path(services.__file__).parent)
SAFE = ("<genexpr>", "_sync", "_wake")
"""Functions that never get an injected exception.

A generator expression may be entered only to be closed. All watchers share the other two functions, which cannot fail.
"""
INTERNAL = (13, "internal error")


class Mistake(Exception):
    """The unexpected exception that the tests inject."""


class Fault:
    """Raises an exception when the ``wanted``-th service function is entered. ``raised`` is true if that happened."""

    def __init__(self, wanted: int) -> None:
        self.left = wanted
        self.raised = False
        self.where = ""

    def __call__(self, frame: FrameType, event: str, _argument: object) -> None:
        code = frame.f_code
        if event == "call" and code.co_filename.startswith(ROOM) and code.co_name not in SAFE:
            self.left -= 1
            if not self.left:
                self.raised = True
                self.where = code.co_qualname
                raise Mistake(self.where)

    @contextmanager
    def injected(self) -> Iterator[None]:
        before = sys.gettrace()
        gc.disable()  # collecting the generators of earlier members would count as entering a function
        sys.settrace(self)
        try:
            yield
        finally:
            sys.settrace(before)
            gc.enable()


class FailingWorld(AuthWorld):
    """A member that starts calls like the HTTP/2 transport, and runs deferred work like the server's event loop."""

    def __init__(self) -> None:
        super().__init__()
        self.errors: list[Exception] = []
        self.calls: list[AuthCall] = []
        loop: Any = self.world.loop
        loop.failed, loop.run = self.failed, self.run_turns
        submit = self.worker.submit
        self.worker.submit = lambda job, done: submit(job, partial(self.do, done))  # type: ignore[method-assign]
        self.member.membership.set_version("3.7.0")
        for number in range(1200):
            self.member.store.put(b"k%04d" % number, b"%d" % (number % 10))

    def failed(self, error: Exception, call: Any) -> None:
        if call is not None:
            call.abandon(*INTERNAL)
        self.errors.append(error)

    def do(self, work: Callable[..., object], *arguments: Any) -> None:
        try:
            work(*arguments)
        except Exception as error:
            self.errors.append(error)

    def run_turns(self) -> None:
        turns = self.world.loop.turns
        while turns:
            self.do(turns.popleft())

    def begin(self, method: str, request: Any) -> None:
        """Start a request that may fail immediately."""
        made: list[AuthCall] = []
        try:
            self.start(method, request, made=made)
        except Exception as error:
            made[0].abandon(*INTERNAL)
            self.errors.append(error)
        self.calls += made
        self.settle()


def everything(**fields: Any) -> Any:
    return rpc.RangeRequest(key=b"k", range_end=b"l", **fields)


ALONE: dict[str, Any] = {
    "KV/Range": everything(sort_order=2, sort_target=4),
    "KV/RangeStream": everything(),
    "KV/Put": rpc.PutRequest(key=b"a", value=b"b", prev_kv=True),
    "KV/DeleteRange": rpc.DeleteRangeRequest(key=b"k", range_end=b"k01"),
    "KV/Txn": rpc.TxnRequest(success=[rpc.RequestOp(request_range=everything(keys_only=True))]),
    "KV/Compact": rpc.CompactionRequest(revision=1000, physical=True),
    "Maintenance/HashKV": rpc.HashKVRequest(),
    "Maintenance/Hash": rpc.HashRequest(),
    "Maintenance/Snapshot": rpc.SnapshotRequest(),
    "Maintenance/Defragment": rpc.DefragmentRequest(),
    "Maintenance/Status": rpc.StatusRequest(),
    "Maintenance/Alarm": rpc.AlarmRequest(),
    "Maintenance/Downgrade": rpc.DowngradeRequest(action=2),
    "Maintenance/MoveLeader": rpc.MoveLeaderRequest(targetID=1),
    "Lease/LeaseGrant": rpc.LeaseGrantRequest(TTL=10),
    "Lease/LeaseLeases": rpc.LeaseLeasesRequest(),
    "Lease/LeaseTimeToLive": rpc.LeaseTimeToLiveRequest(ID=1),
    "Cluster/MemberAdd": rpc.MemberAddRequest(peerURLs=["http://a:1"], isLearner=True),
    "Cluster/MemberPromote": rpc.MemberPromoteRequest(ID=3),
    "Cluster/MemberList": rpc.MemberListRequest(linearizable=True),
    "Auth/UserAdd": rpc.AuthUserAddRequest(name="u", password="p"),
    "Auth/RoleAdd": rpc.AuthRoleAddRequest(name="r"),
    "Lock/Lock": lock_pb2.LockRequest(name=b"l"),
    "Election/Campaign": election_pb2.CampaignRequest(name=b"e", value=b"v"),
    "Election/Leader": election_pb2.LeaderRequest(name=b"e"),
}


def faults() -> Iterator[tuple[FailingWorld, Fault]]:
    """Yield a new member and a fault for each injection point, until a run finishes without reaching its fault."""
    number, fault = 0, Fault(0)
    while number == 0 or fault.raised:
        number += 1
        fault = Fault(number)
        yield FailingWorld(), fault
    assert number > 2


def judge(world: FailingWorld, fault: Fault) -> None:
    """Check that all requests finished, the exception was reported once, and the member serves the next request."""
    assert [type(error) for error in world.errors] == [Mistake] * fault.raised, fault.where
    assert all(call.ends == 1 for call in world.calls), world.errors
    assert world.world.crashes == []
    assert world.call("KV/Put", rpc.PutRequest(key=b"next")).header.revision == world.member.store.revision


@pytest.mark.parametrize("method", ALONE)
def test_request_ends_exactly_once_after_an_exception_is_injected_into_its_handler(method: str) -> None:
    for world, fault in faults():
        with fault.injected():
            world.begin(method, ALONE[method])
        judge(world, fault)


def test_lock_and_unlock_requests_end_exactly_once_after_an_injected_exception() -> None:
    """The second lock is acquired when the first is released."""
    for world, fault in faults():
        first = world.call("Lock/Lock", lock_pb2.LockRequest(name=b"l"))
        with fault.injected():
            world.begin("Lock/Lock", lock_pb2.LockRequest(name=b"l"))
            world.begin("Lock/Unlock", lock_pb2.UnlockRequest(key=first.key))
        world.must("KV/DeleteRange", rpc.DeleteRangeRequest(key=first.key))  # in case the unlock request failed
        judge(world, fault)


@pytest.mark.parametrize("revision", [0, 1], ids=["live", "history"])
def test_injected_exception_never_makes_an_open_watch_stream_miss_an_event(revision: int) -> None:
    """The stream either delivers the event of the put or closes and removes its watcher.

    A watch stream never finishes on its own, so only the injected exception can close it.
    """
    create = rpc.WatchCreateRequest(key=b"k", range_end=b"l", start_revision=revision)
    for world, fault in faults():
        with fault.injected():
            world.begin("Watch/Watch", rpc.WatchRequest(create_request=create))
            world.begin("KV/Put", rpc.PutRequest(key=b"k0000", value=b"new"))
            world.elapse(1)
        watch, put = world.calls
        assert put.ends == 1 and (watch.ends == 0 or world.member.hub.watcher_count == 0)
        if watch.ends == 0:
            written = b"new" in (world.member.store.get(b"k0000") or b"")
            values = [event.kv.value for answer in watch.sent for event in answer.events]
            assert (b"new" in values) is written, fault.where
            watch.abandon(*INTERNAL)
        judge(world, fault)


@pytest.mark.parametrize("place", [(HistoryScan, "_buffer_events"), (HistoryScan, "step"), (AuthCall, "send_many")])
def test_error_while_producing_events_fails_only_the_affected_stream(
    monkeypatch: pytest.MonkeyPatch, place: tuple[Any, str]
) -> None:
    """The client then opens a new watch instead of missing events."""
    world = FailingWorld()
    live = rpc.WatchCreateRequest(key=b"other")
    world.begin("Watch/Watch", rpc.WatchRequest(create_request=live))
    right = getattr(*place)

    def fails(self: Any, *arguments: Any) -> Any:
        if self is world.calls[0]:
            return right(self, *arguments)
        raise Mistake

    if place[0] is HistoryScan:
        monkeypatch.setattr(*place, fails)
    revision = 1 if place[0] is HistoryScan else 0
    create = rpc.WatchCreateRequest(key=b"k0000", start_revision=revision)
    world.begin("Watch/Watch", rpc.WatchRequest(create_request=create))
    world.elapse(1)
    if not revision:
        monkeypatch.setattr(*place, fails)
        world.world.put(b"k0000")
        world.settle()
        monkeypatch.undo()
    world.must("KV/Put", rpc.PutRequest(key=b"other"))
    assert [call.status for call in world.calls] == [None, INTERNAL]
    assert [type(error) for error in world.errors] == [Mistake]
    assert world.member.hub.watcher_count == 1 and len(world.calls[0].sent[-1].events) == 1
