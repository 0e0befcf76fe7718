"""A mirror admits, queues or rejects requests, depending on its current write policy."""

from __future__ import annotations

from typing import cast

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.mirror.write_gate import WriteGate, WritePolicy
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code, Inbound, Kind, Method
from tests.api.rpc.recorded_call import RecordedCall

PUT, RANGE, RENEW = b"/etcdserverpb.KV/Put", b"/etcdserverpb.KV/Range", b"/etcdserverpb.Lease/LeaseKeepAlive"


class World:
    """Three methods that are guarded by a write gate. ``passed`` lists the messages that the gate admitted."""

    def __init__(self) -> None:
        self.passed: list[bytes] = []
        self.methods = {path: Method(path, Kind.UNARY, self._start) for path in (PUT, RANGE)}
        self.methods[RENEW] = Method(RENEW, Kind.BIDI, self._start_stream)
        self.fence = WriteGate()
        for method in self.methods.values():
            method.start = self.fence.intercept(method, method.start)

    def _start(self, _: Call, message: bytes) -> None:
        self.passed.append(message)

    def _start_stream(self, _: Call) -> Inbound | None:
        self.passed.append(b"stream")
        return None

    def call(self, path: bytes, *message: bytes) -> RecordedCall:
        call = RecordedCall(rpc.PutResponse)
        self.methods[path].start(cast(Call, call), *message)
        return call


def test_only_writes_are_queued_while_the_server_is_throttled() -> None:
    world = World()
    world.fence.set_policy(WritePolicy.SLOW)
    for number in b"123":
        world.call(PUT, b"%c" % number)
    world.call(RANGE, b"read")
    world.call(RENEW)
    assert world.passed == [b"read", b"stream"]
    world.fence.release_held(2)
    assert world.passed[2:] == [b"1", b"2"]
    world.call(PUT, b"4")
    world.fence.set_policy(WritePolicy.HOLD)
    assert world.passed[4:] == []
    world.fence.set_policy(WritePolicy.OPEN)
    assert world.passed[4:] == [b"3", b"4"]


def test_queued_writes_fail_when_the_server_switches_from_throttling_to_rejecting_writes() -> None:
    world = World()
    world.fence.set_policy(WritePolicy.SLOW)
    call = world.call(PUT, b"1")
    world.fence.set_policy(WritePolicy.REFUSE)
    assert world.passed == []
    assert call.status is not None and call.status[0] == Code.FAILED_PRECONDITION
