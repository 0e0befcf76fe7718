"""Send lease and lock requests to specific cluster members, and record each request with its outcome."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import grpc
from pyetcd.pb import lock_pb2, rpc_pb2

from ...wire.client import describe_error
from ...wire.probe_endpoint import is_unimplemented
from ..sandbox.node import Node
from .history import Action, LeaseCall

CALL_SECONDS = 1.0
"""Short enough for a client to switch to another member before its lease expires."""
KEYS, LOCKS = b"granted/", b"exclusive/"
"""Both prefixes sort before the keys of the key-value workload, because one of its watchers has an open range."""


class LeaseClient:
    """Sends lease and lock requests, and records each request in ``calls``.

    A failed request raises no exception. Its outcome is recorded as unknown.

    A request fails after ``timeout`` seconds, but ``renew`` has its own timeout. Several threads may share a client.
    """

    def __init__(self, calls: list[LeaseCall], namespace: bytes, timeout: float = CALL_SECONDS) -> None:
        self._calls, self._namespace, self._timeout = calls, namespace, timeout
        self._errors: dict[str, Action] = {}

    def lasting_errors(self) -> list[str]:
        """Return the errors of the kinds of lease request that the server has never answered."""
        answered = {call.action for call in self._calls if call.exists is not None}
        return [text for text, action in self._errors.copy().items() if action not in answered]

    def _record_error(self, action: Action, error: grpc.RpcError) -> None:
        # A server may lack an RPC, and a lock request fails if its lease ends.
        if not (is_unimplemented(error) or action is Action.LOCK):
            self._errors[f"{action} of a lease failed with {describe_error(error)}"] = action

    def grant(self, node: Node, ttl: int) -> int:
        """Grant a lease and return its ID, or 0 if the request failed."""
        start = time.monotonic()
        try:
            granted = self._send(
                node, "Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=ttl), rpc_pb2.LeaseGrantResponse
            )
        except grpc.RpcError as error:
            self._record_error(Action.GRANT, error)
            return 0
        call = LeaseCall(granted.ID, Action.GRANT, node.name, start, time.monotonic(), True, granted.TTL)
        self._calls.append(_with_header(call, granted))
        return int(granted.ID)

    def renew(self, node: Node, lease: int, timeout: float = CALL_SECONDS) -> bool | None:
        """Renew a lease. Return True on success, False if the lease was not found, and None if the request failed."""

        def send() -> tuple[Any, dict[str, Any]]:
            if (response := node.keep_alive(lease, timeout)) is None:
                return rpc_pb2.LeaseKeepAliveResponse(), {"exists": None}
            return response, {"exists": response.TTL > 0, "ttl": response.TTL}

        return self._record(node, lease, Action.RENEW, send).exists

    def time_to_live(self, node: Node, lease: int) -> bool | None:
        def send() -> tuple[Any, dict[str, Any]]:
            request = rpc_pb2.LeaseTimeToLiveRequest(ID=lease)
            response = self._send(node, "Lease/LeaseTimeToLive", request, rpc_pb2.LeaseTimeToLiveResponse)
            return response, {"exists": response.grantedTTL > 0}  # an expired lease can have a TTL of -1 too

        return self._record(node, lease, Action.TIME_TO_LIVE, send).exists

    def revoke(self, node: Node, lease: int) -> bool | None:
        def send() -> tuple[Any, dict[str, Any]]:
            request = rpc_pb2.LeaseRevokeRequest(ID=lease)
            return self._send(node, "Lease/LeaseRevoke", request, rpc_pb2.LeaseRevokeResponse), {}

        return self._record(node, lease, Action.REVOKE, send).exists

    def attach(self, node: Node, lease: int) -> bool | None:
        """Attach a key to ``lease``, so that later calls to ``read()`` can tell whether the lease still exists.

        Return True if the put succeeded, False if the lease was not found, and None if the outcome is unknown.
        """

        def send() -> tuple[Any, dict[str, Any]]:
            return self._send(node, "KV/Put", rpc_pb2.PutRequest(key=_key(lease), lease=lease), rpc_pb2.PutResponse), {}

        return self._record(node, lease, Action.ATTACH, send).exists

    def read(self, node: Node, lease: int, action: Action = Action.READ) -> bool | None:
        """Read the key that is attached to a lease. Return whether the key exists, or None if the request failed.

        Call this method only after ``attach`` has succeeded for the lease.
        """

        def send() -> tuple[Any, dict[str, Any]]:
            response = self._send(node, "KV/Range", rpc_pb2.RangeRequest(key=_key(lease)), rpc_pb2.RangeResponse)
            return response, {"exists": bool(response.kvs)}

        return self._record(node, lease, action, send).exists

    def lock_by_transaction(self, node: Node, lease: int, name: str) -> bool:
        """Try to acquire the lock ``name``, and return whether the attempt succeeded.

        The method sends a transaction that creates the lock's key only if that key does not exist yet.
        """
        key = LOCKS + self._namespace + name.encode()
        put = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, lease=lease))
        request = rpc_pb2.TxnRequest(compare=[rpc_pb2.Compare(key=key, target="CREATE")], success=[put])

        def send() -> tuple[Any, dict[str, Any]]:
            response = self._send(node, "KV/Txn", request, rpc_pb2.TxnResponse)
            return response, {"lock": name} if response.succeeded else {"exists": None}

        return bool(self._record(node, lease, Action.LOCK, send).lock)

    def lock_by_service(self, node: Node, lease: int, name: str) -> bool:
        """Try to acquire the lock ``name`` through etcd's Lock service, and return whether the attempt succeeded.

        Do not retry with the same lease. After a failed attempt, the server deletes that lease's lock key in the
        background, and a second attempt would use the same key. The deletion could then remove the key of the second
        attempt.
        """
        request = lock_pb2.LockRequest(name=LOCKS + self._namespace + name.encode(), lease=lease)

        def send() -> tuple[Any, dict[str, Any]]:
            body = node.channel.unary_unary("/v3lockpb.Lock/Lock")(request.SerializeToString(), timeout=self._timeout)
            return lock_pb2.LockResponse.FromString(body), {"lock": name}

        return bool(self._record(node, lease, Action.LOCK, send).lock)

    def _send(self, node: Node, path: str, request: Any, response: Any) -> Any:
        return node.call(path, request, response, self._timeout)

    def _record(
        self, node: Node, lease: int, action: Action, send: Callable[[], tuple[Any, dict[str, Any]]]
    ) -> LeaseCall:
        """Call ``send`` to send a request, and record the request's timing and result as a LeaseCall.

        ``send`` returns the response and a dictionary of additional LeaseCall fields to set.
        """
        start = time.monotonic()
        try:
            response, fields = send()
        except grpc.RpcError as error:
            exists = False if error.code() is grpc.StatusCode.NOT_FOUND else None
            call = LeaseCall(lease, action, node.name, start, time.monotonic(), exists)
            if exists is None:
                self._record_error(action, error)
        else:
            call = replace(LeaseCall(lease, action, node.name, start, time.monotonic(), True), **fields)
            call = _with_header(call, response)
        self._calls.append(call)
        return call


def _with_header(call: LeaseCall, response: Any) -> LeaseCall:
    return replace(call, term=response.header.raft_term, revision=response.header.revision)


def _key(lease: int) -> bytes:
    return KEYS + b"%x" % lease
