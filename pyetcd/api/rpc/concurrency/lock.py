"""The gRPC service for distributed locks, v3lockpb.Lock (docs/protocol/concurrency.md#lock).

Each client creates a key with the prefix ``<lock name>/``. The client with the oldest key holds the lock.
"""

from __future__ import annotations

from typing import Final

from pyetcd.api.rpc.concurrency.in_process_client import (
    InternalClient,
    QueueWait,
    fail_request,
    holder_range,
    waiter_key,
)
from pyetcd.api.rpc.decode_requests import decode
from pyetcd.errors import EtcdError
from pyetcd.pb import lock_pb2 as lock
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.range_types import RangeResult
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method

SESSION_EXPIRED: Final = "mutex: session is expired"


class LockService:
    """The Lock service.

    The Lock RPC waits until the caller holds the lock. The Unlock RPC deletes the key given in the request, even if
    that key is not a lock key.
    """

    def __init__(self, client: InternalClient) -> None:
        self.client = client
        self.member = client.member

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/v3lockpb.Lock/"
        return [
            Method(prefix + b"Lock", Kind.UNARY, self.lock),
            Method(prefix + b"Unlock", Kind.UNARY, self.unlock),
        ]

    def lock(self, call: Call, body: bytes) -> None:
        r = decode(call, lock.LockRequest, body)
        if r is not None:
            self.client.with_lease(call, r.lease, lambda lease: LockAttempt(self.client, call, r.name, lease).start())

    def unlock(self, call: Call, body: bytes) -> None:
        """Release a lock by deleting its key.

        The request succeeds even if the key does not exist.
        """
        r = decode(call, lock.UnlockRequest, body)
        if r is not None:
            self.client.delete(call, r.key, lambda applied: call.reply(self.member.header(applied.revision)))


class LockAttempt:
    """Handles one Lock request, from joining the queue of waiters to acquiring the lock."""

    __slots__ = ("_client", "_key", "_lease", "_prefix", "call")

    def __init__(self, client: InternalClient, call: Call, name: bytes, lease: int) -> None:
        self._client = client
        self.call = call
        self._prefix = name + b"/"
        self._key = waiter_key(self._prefix, lease)
        self._lease = lease

    def start(self) -> None:
        """Join the lock's queue by creating the caller's key, and read the current lock holder in the same transaction.

        If the caller's key already exists, the transaction reads the key and leaves it unchanged.
        """
        first = rpc.RequestOp(request_range=holder_range(self._prefix))
        put = rpc.PutRequest(key=self._key, lease=self._lease)
        request = rpc.TxnRequest(
            compare=[rpc.Compare(target=rpc.Compare.CREATE, key=self._key, create_revision=0)],
            success=[rpc.RequestOp(request_put=put), first],
            failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=self._key)), first],
        )
        self._client.txn(self.call, request, self._enqueued)

    def _enqueued(self, applied: ApplyResult) -> None:
        response = rpc.TxnResponse.FromString(applied.body)
        own, first = response.responses
        revision = applied.revision if response.succeeded else own.response_range.kvs[0].create_revision
        owner = first.response_range.kvs
        if not owner or owner[0].create_revision == revision:
            self._respond(applied.revision)
        else:
            QueueWait(self._client, self.call, self._prefix, revision, self._check_own_key, self._leave).start()

    def _check_own_key(self) -> None:
        """Check that the caller's key still exists, now that the caller is first in the lock's queue.

        The caller's lease may have expired during the wait, which deletes the key.
        """
        self.call.on_cancel = self._leave
        self._client.read(self.call, rpc.RangeRequest(key=self._key), self._check, self._lost)

    def _check(self, result: RangeResult) -> None:
        self.call.on_cancel = None
        if result.returned:
            self._respond(result.revision)
        else:
            fail_request(self.call, SESSION_EXPIRED)

    def _lost(self, error: EtcdError) -> None:
        self.call.on_cancel = None
        self._leave()
        fail_request(self.call, error)

    def _leave(self) -> None:
        self._client.delete(self.call, self._key, lambda _: None)

    def _respond(self, revision: int) -> None:
        header = self._client.member.header(revision)
        self.call.reply(header + b"\x12" + varint(len(self._key)) + self._key)
