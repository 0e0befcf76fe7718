"""The gRPC service for leader elections among clients, v3electionpb.Election.

Each participating client creates a key with the prefix ``<election name>/``. The client with the oldest key is the
leader (docs/protocol/concurrency.md#election).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from pyetcd.api.rpc.concurrency.in_process_client import (
    InternalClient,
    QueueWait,
    fail_request,
    holder_range,
    key_values,
    waiter_key,
)
from pyetcd.api.rpc.concurrency.observe import LeaderObserver, leader_response
from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.errors import EtcdError
from pyetcd.pb import election_pb2 as election
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.range_types import RangeResult
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method

MISSING_LEADER: Final = '"leader" field must be provided'
NOT_LEADER: Final = "election: not leader"
NO_LEADER: Final = "election: no leader"


def if_created(key: bytes, revision: int, success: rpc.RequestOp, failure: list[rpc.RequestOp]) -> rpc.TxnRequest:
    """Return a transaction that runs ``success`` if ``key`` was created at ``revision``, and ``failure`` otherwise.

    A ``revision`` of 0 tests that the key does not exist.
    """
    compare = rpc.Compare(target=rpc.Compare.CREATE, key=key, create_revision=revision)
    return rpc.TxnRequest(compare=[compare], success=[success], failure=failure)


def proclaim_txn(leader: election.LeaderKey, value: bytes) -> rpc.TxnRequest:
    put = rpc.PutRequest(key=leader.key, value=value, lease=leader.lease)
    return if_created(leader.key, leader.rev, rpc.RequestOp(request_put=put), [])


def resign_txn(leader: election.LeaderKey) -> rpc.TxnRequest:
    delete = rpc.DeleteRangeRequest(key=leader.key)
    return if_created(leader.key, leader.rev, rpc.RequestOp(request_delete_range=delete), [])


class ElectionService:
    """The gRPC service for leader elections among clients.

    The Campaign RPC waits until the caller is elected. The Proclaim RPC changes the value of the leader's key, and the
    Resign RPC deletes that key. The Leader and Observe RPCs report the current leader.
    """

    def __init__(self, client: InternalClient) -> None:
        self.client = client
        self.member = client.member

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/v3electionpb.Election/"
        return [
            Method(prefix + b"Campaign", Kind.UNARY, self.campaign),
            Method(prefix + b"Proclaim", Kind.UNARY, self.proclaim),
            Method(prefix + b"Leader", Kind.UNARY, self.leader),
            Method(prefix + b"Observe", Kind.SERVER_STREAM, self.observe),
            Method(prefix + b"Resign", Kind.UNARY, self.resign),
        ]

    def campaign(self, call: Call, body: bytes) -> None:
        r = decode(call, election.CampaignRequest, body)
        if r is not None:
            self.client.with_lease(call, r.lease, lambda lease: Campaign(self.client, call, r, lease).start())

    def proclaim(self, call: Call, body: bytes) -> None:
        r = decode(call, election.ProclaimRequest, body)
        if r is not None:
            self._with_leader(call, r, lambda: self.client.txn(
                call, proclaim_txn(r.leader, r.value), partial(self._proclaimed, call)
            ))  # fmt: skip

    def _proclaimed(self, call: Call, applied: ApplyResult) -> None:
        if rpc.TxnResponse.FromString(applied.body).succeeded:
            call.reply(self.member.header(applied.revision))
        else:
            fail_request(call, NOT_LEADER)

    def resign(self, call: Call, body: bytes) -> None:
        """Give up leadership by deleting the leader key that the request names.

        The key is deleted only if its create revision matches the request. The request succeeds even if no key is
        deleted.
        """
        r = decode(call, election.ResignRequest, body)
        if r is not None:
            self._with_leader(call, r, lambda: self.client.txn(
                call, resign_txn(r.leader), lambda applied: call.reply(self.member.header(applied.revision))
            ))  # fmt: skip

    def _with_leader(
        self, call: Call, r: election.ProclaimRequest | election.ResignRequest, on_done: Callable[[], object]
    ) -> None:
        """Check the ``leader`` field of the Proclaim or Resign request ``r``, and then call ``on_done``.

        If ``r.leader`` is missing, the request fails and the callback does not run. If ``r.leader`` has no lease ID,
        the method grants a lease and stores its ID in ``r.leader``. This matches etcd, which opens a client session
        with a new lease in that case.
        """
        if not r.HasField("leader"):
            fail_request(call, MISSING_LEADER)
            return

        def leased(lease: int) -> None:
            r.leader.lease = lease
            on_done()

        self.client.with_lease(call, r.leader.lease, leased)

    def leader(self, call: Call, body: bytes) -> None:
        r = decode(call, election.LeaderRequest, body)
        if r is not None:
            self.client.read(call, holder_range(r.name + b"/"), partial(self._respond_leader, call))

    def _respond_leader(self, call: Call, result: RangeResult) -> None:
        if result.returned:
            call.reply(leader_response(self.member.header(result.revision), key_values(result)[0]))
        else:
            fail_request(call, NO_LEADER)

    def observe(self, call: Call, body: bytes) -> None:
        r = decode(call, election.LeaderRequest, body, STREAM)
        if r is not None:
            LeaderObserver(self.client, call, r.name + b"/").start()


class Campaign:
    """Handles one Campaign request, which waits until the caller is elected.

    The response header comes from the transaction that created the candidate's key. The header therefore has the
    revision at which the candidate joined the election, even if the candidate was elected later.
    """

    __slots__ = ("_client", "_header", "_leader", "_prefix", "_value", "call")

    def __init__(self, client: InternalClient, call: Call, r: election.CampaignRequest, lease: int) -> None:
        self._client = client
        self.call = call
        self._prefix = r.name + b"/"
        self._value = r.value
        self._leader = election.LeaderKey(name=r.name, key=waiter_key(self._prefix, lease), lease=lease)
        self._header = b""

    def start(self) -> None:
        """Enter the election by creating a key for the client. If that key already exists, read it instead."""
        key = self._leader.key
        put = rpc.PutRequest(key=key, value=self._value, lease=self._leader.lease)
        get = rpc.RequestOp(request_range=rpc.RangeRequest(key=key))
        request = if_created(key, 0, rpc.RequestOp(request_put=put), [get])
        self._client.txn(self.call, request, self._enqueued)

    def _enqueued(self, applied: ApplyResult) -> None:
        self._header = self._client.member.header(applied.revision)
        response = rpc.TxnResponse.FromString(applied.body)
        if response.succeeded:
            self._leader.rev = applied.revision
            self._wait()
            return
        known = response.responses[0].response_range.kvs[0]
        self._leader.rev = known.create_revision
        if known.value == self._value:
            self._wait()
        else:
            request = proclaim_txn(self._leader, self._value)
            self._client.txn(self.call, request, self._proclaimed, self._not_proclaimed)

    def _proclaimed(self, applied: ApplyResult) -> None:
        if rpc.TxnResponse.FromString(applied.body).succeeded:
            self._wait()
        else:
            fail_request(self.call, NOT_LEADER)

    def _not_proclaimed(self, error: EtcdError) -> None:
        self._resign()
        fail_request(self.call, error)

    def _wait(self) -> None:
        QueueWait(self._client, self.call, self._prefix, self._leader.rev, self._respond, self._resign).start()

    def _resign(self) -> None:
        self._client.txn(self.call, resign_txn(self._leader), lambda _: None)

    def _respond(self) -> None:
        leader = self._leader.SerializeToString()
        self.call.reply(self._header + b"\x12" + varint(len(leader)) + leader)
