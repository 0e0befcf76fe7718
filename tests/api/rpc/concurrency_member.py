"""A stepped member with the Lock and Election services, and helpers that send requests to both services."""

from __future__ import annotations

from typing import Any

from pyetcd.api.rpc.concurrency.election import ElectionService
from pyetcd.api.rpc.concurrency.in_process_client import InternalClient
from pyetcd.api.rpc.concurrency.lock import LockService
from pyetcd.pb import election_pb2 as election
from pyetcd.pb import lock_pb2 as lock
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.range_types import Query
from tests.api.rpc.watch_member import RecordedCall, WatchMember


class ConcurrencyMember(WatchMember):
    """A member with leases 1 to 9.

    The helpers finish all pending work and return the call, which may still be waiting.
    """

    def __init__(self, max_txn_ops: int = 128) -> None:
        super().__init__()
        self.sessions = InternalClient(self.member, max_txn_ops)
        self.locks = LockService(self.sessions)
        self.elections = ElectionService(self.sessions)
        for lease in range(1, 10):
            self.grant(lease, 1000)

    def ask(self, start: Any, request: Any, kind: Any) -> RecordedCall:
        call = RecordedCall(kind)
        start(call, request.SerializeToString())
        self.world.settle()
        return call

    def lock(self, lease: int, name: bytes = b"l") -> RecordedCall:
        return self.ask(self.locks.lock, lock.LockRequest(name=name, lease=lease), lock.LockResponse)

    def unlock(self, key: bytes) -> RecordedCall:
        return self.ask(self.locks.unlock, lock.UnlockRequest(key=key), lock.UnlockResponse)

    def campaign(self, lease: int, value: bytes = b"", name: bytes = b"e") -> RecordedCall:
        request = election.CampaignRequest(name=name, lease=lease, value=value)
        return self.ask(self.elections.campaign, request, election.CampaignResponse)

    def proclaim(self, leader: Any, value: bytes) -> RecordedCall:
        request = election.ProclaimRequest(leader=leader, value=value)
        return self.ask(self.elections.proclaim, request, election.ProclaimResponse)

    def resign(self, leader: Any) -> RecordedCall:
        return self.ask(self.elections.resign, election.ResignRequest(leader=leader), election.ResignResponse)

    def observe(self, name: bytes = b"e") -> RecordedCall:
        return self.ask(self.elections.observe, election.LeaderRequest(name=name), election.LeaderResponse)

    def delete(self, key: bytes, end: bytes = b"") -> None:
        request = rpc.DeleteRangeRequest(key=key, range_end=end)
        self.member.propose("delete_range", request.SerializeToString(), request, lambda _: None)
        self.world.settle()

    def hang_up(self, call: RecordedCall) -> None:
        call.reset()
        self.world.settle()

    def keys(self) -> list[bytes]:
        """Return the keys of all holders and waiters, oldest first."""
        request = Query(b"\0", b"\0", order=1, target=2)
        framed = self.member.store.range(request).kvs.join()
        return [kv.key for kv in rpc.RangeResponse.FromString(framed).kvs]
