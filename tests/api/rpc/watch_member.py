"""A stepped member with watch and lease services."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.api.rpc.lease import LeaseService
from pyetcd.api.rpc.watch import WatchService
from pyetcd.member.lease_revoker import LeaseRevoker
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.watch.hub import WatchHub
from tests.api.rpc.recorded_call import RecordedCall
from tests.member.stepped import World


class WatchMember:
    """A stepped member with the Watch and Lease services. ``watch`` and ``keep_alive`` open streams."""

    def __init__(self, backend: Backend | None = None, now: Callable[[], float] | None = None, **options: Any) -> None:
        self.world = World(backend, WatchHub, now)
        self.member = self.world.member
        self.hub = self.member.hub
        self.watches = WatchService(self.member, jitter=lambda: 0.0, **options)
        self.leases = LeaseService(self.member)
        self.world.elect()
        self.member.lessor.promote(self.member.now(), 0.0)
        self.expiry = LeaseRevoker(self.member.lessor, self.member.propose, self.world.loop)

    def watch(self, *, has_leader: bool = False) -> tuple[Any, RecordedCall]:
        call: Any = RecordedCall(rpc.WatchResponse, has_leader=has_leader)
        return self.watches.watch(call), call

    def create(self, session: Any, key: bytes, **fields: Any) -> None:
        request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, **fields))
        session.message(request.SerializeToString())

    def put(self, key: bytes, value: bytes = b"v") -> None:
        self.world.put(key, value)
        self.world.settle()

    def unary(self, start: Any, request: Any, kind: Any) -> Any:
        """Send a unary request. Return the response, or the (code, message) status if the request failed."""
        call: Any = RecordedCall(kind)
        start(call, request.SerializeToString())
        self.world.settle()
        return call.sent[0] if call.status == (0, "") else call.status

    def grant(self, id: int, ttl: int) -> Any:
        return self.unary(self.leases.grant, rpc.LeaseGrantRequest(ID=id, TTL=ttl), rpc.LeaseGrantResponse)

    def revoke(self, id: int) -> Any:
        return self.unary(self.leases.revoke, rpc.LeaseRevokeRequest(ID=id), rpc.LeaseRevokeResponse)

    def keep_alive(self, *, has_leader: bool = False) -> tuple[Any, RecordedCall]:
        call: Any = RecordedCall(rpc.LeaseKeepAliveResponse, has_leader=has_leader)
        return self.leases.keep_alive(call), call

    def elapse(self, seconds: float) -> None:
        """Advance the clock in steps, and complete all disk writes after each step."""
        steps = max(1, round(seconds / 0.1))
        for _ in range(steps):
            self.world.loop.advance(seconds / steps)
            self.world.settle()
