"""Send every write of keys to the destination.

Each transaction has a condition that prevents a write to the wrong cluster. The condition uses a key that was seen
earlier in the intended cluster, and checks that the key's mod revision has not changed.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import grpc
from pyetcd.grpc_client.response_parser import CallRefused
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RETRYABLE_CODES, TXN, ClusterClient, error_message, is_overloaded
from pyetcd.remote_cluster.cluster_fingerprint import MAX_CHANGES
from pyetcd.remote_cluster.errors import UnexpectedWrite, WriteOutcomeUnknown

from ..compare.diff import format_key
from ..errors import MigrateError
from .leases import LeaseReplicator
from .operations import MAX_GUARDED_KEYS, fails_when_late, is_put, nest, operation_key
from .ownership import Ownership
from .write_connection import WriteConnection

T = TypeVar("T")
PUT = "/etcdserverpb.KV/Put"
IN_DOUBT_SECONDS = 8.0  # etcd abandons a request after 5 s plus two election timeouts
GUARDED_ATTEMPTS = 3  # A client that keeps writing a key must not stop replication. The audit saves its last value.
LIMIT_ERRORS = ("request is too large", "too many operations", "larger than max")
Guards = list[rpc.Compare]
"""The comparisons that must hold for a transaction to be applied."""


class TooLarge(MigrateError):
    """The destination has rejected a request because of its size or its number of operations."""


class ValueTooLarge(TooLarge):
    def __init__(self, text: str, put: rpc.PutRequest) -> None:
        super().__init__(text)
        self.key, self.size = put.key, len(put.value)


class TargetWriter:
    """Writes to ``cluster``, grants the leases that the writes need, and reports each write to ``ownership``.

    The methods raise WriteOutcomeUnknown if a request gets no response. Wait IN_DOUBT_SECONDS before a retry. Until
    then, etcd could still apply a request that it has received. abandoned_writes.py covers those that arrive later.
    """

    def __init__(self, cluster: ClusterClient, leases: LeaseReplicator, ownership: Ownership) -> None:
        self.cluster = cluster
        self.leases = leases
        self.ownership = ownership
        self.connection = WriteConnection(cluster, ownership.abandoned)

    def identity_guards(self) -> Guards:
        condition = self.cluster.identity.txn_guard()
        if condition is not None and condition.range_end:  # No key is known, but a new verification may find one.
            self.cluster.identity.check_still_same()
            condition = self.cluster.identity.txn_guard()
        return [condition] if condition is not None else []

    def write(self, operations: list[rpc.RequestOp], existing: bytes = b"") -> None:
        """Apply ``operations`` in as few transactions as the cluster allows, even if other clients are writing.

        ``existing`` is one of their keys that the cluster should have. It makes the request fail if it arrives late.
        """
        if not operations:
            return
        try:
            for attempt in range(MAX_CHANGES):  # Each failure verifies the cluster again, and selects another guard.
                with suppress(UnexpectedWrite):
                    self._save_and_write(operations, attempt, b"" if attempt else existing)
                    return
            self._save_and_write(operations, MAX_CHANGES, b"")
        except TooLarge as error:
            if len(operations) == 1:
                key = operation_key(operations[0])
                raise ValueTooLarge(
                    f"{self.cluster.endpoint} rejects the key {format_key(key)}, which needs "
                    f"{operations[0].ByteSize()} bytes ({error}). Raise --max-request-bytes on that cluster, or delete "
                    "the key in the primary",
                    operations[0].request_put,
                ) from None
            self.write(operations[: len(operations) // 2])
            self.write(operations[len(operations) // 2 :])

    def _save_and_write(self, operations: list[rpc.RequestOp], attempt: int, existing: bytes) -> None:
        """Save the values of other clients that ``operations`` replace, and write unless there are newer ones."""
        keys = list(map(operation_key, operations))
        if attempt or len(keys) > MAX_GUARDED_KEYS:
            self.ownership.read_revision()
            self.ownership.audit()
        saved = self.ownership.save_foreign_values(keys)
        guarded = keys if len(keys) <= MAX_GUARDED_KEYS else [key for key in keys if key == existing]
        if attempt < GUARDED_ATTEMPTS:
            unchanged = [self.ownership.guard(key, saved.get(key, 0)) for key in guarded]
            with suppress(TooLarge):  # The guards are no reason to split a transaction.
                self.write_atomically(operations, [fails_when_late(existing, self.ownership.revision), *unchanged])
                return
        self.write_atomically(operations)

    def write_atomically(
        self,
        operations: list[rpc.RequestOp],
        guards: Sequence[rpc.Compare] = (),
        sent_as: list[rpc.RequestOp] | None = None,
    ) -> int:
        """Apply ``operations`` in one revision, and return that revision, or 0 if they changed nothing.

        ``sent_as`` is a shorter list with the same effect. Raises TooLarge, or UnexpectedWrite if a guard fails.
        """
        self.announce(operations)
        request = rpc.TxnRequest(compare=[*self.identity_guards(), *guards], success=nest(sent_as or operations))
        try:
            response = self.send(TXN, request, operations, rpc.TxnResponse.FromString)
        except TooLarge:
            if len(operations) > 1 or not is_put(operations[0]):
                raise
            # A value just below the limit leaves no room for guards. The client checks the identity before a put.
            header = self.send(PUT, operations[0].request_put, operations, rpc.PutResponse.FromString).header
            return self.record(operations, header.revision)
        if not response.succeeded:
            self.cluster.identity.record_guard_failure()
            raise UnexpectedWrite(
                f"the data at {self.cluster.endpoint} changed unexpectedly; another client is writing to that cluster"
            )
        return self.record_response(operations, response)

    def grant_leases(self, operations: Iterable[rpc.RequestOp]) -> None:
        self.leases.ensure_granted({each.request_put.lease for each in operations} - {0})

    def announce(self, operations: list[rpc.RequestOp]) -> None:
        """Prepare for sending ``operations``."""
        self.grant_leases(operations)
        self.ownership.sent.add(map(_as_write, operations))

    def send(self, path: str, request: Any, operations: list[rpc.RequestOp], decode: Callable[[bytes], T]) -> T:
        began = time.monotonic()
        while True:
            try:
                with self.connection.calls(path) as start:
                    return decode(start(request, operations).result())
            except grpc.RpcError as error:
                if not (may_repeat(error) and self.cluster.pause_for_retry(began)):
                    raise _translate(error) from None

    def record(self, operations: list[rpc.RequestOp], revision: int) -> int:
        """Record that ``operations`` were applied at ``revision``, and return that revision."""
        self.cluster.identity.record_write(operations, revision)
        self.ownership.record_own(revision, map(operation_key, operations))
        return revision

    def record_response(self, operations: list[rpc.RequestOp], response: rpc.TxnResponse) -> int:
        self.ownership.sent.confirm(map(_as_write, operations))
        # If nothing has changed, the header has the revision of an earlier write, which may be foreign.
        return self.record(operations, response.header.revision) if _has_changes(response) else 0


def raise_first_error(responses: Sequence[object]) -> None:
    """Raise WriteOutcomeUnknown if any request may still be applied, and otherwise the first error, if there is one."""
    errors = [_translate(each) for each in responses if isinstance(each, grpc.RpcError)]
    if errors:
        raise max(errors, key=lambda error: isinstance(error, WriteOutcomeUnknown))


def may_repeat(error: object) -> bool:
    """Return whether a request was certainly not applied, but may succeed a moment later."""
    return isinstance(error, CallRefused) or is_overloaded(error)


def is_rejection(error: grpc.RpcError) -> bool:
    """Return whether a request was certainly not applied, but may succeed on its own."""
    return may_repeat(error) or isinstance(_translate(error), TooLarge)


def _as_write(operation: rpc.RequestOp) -> tuple[bytes, bytes]:
    put = operation.request_put
    return put.key or operation.request_delete_range.key, put.value


def _translate(error: grpc.RpcError) -> Exception:
    text = error_message(error)
    if error.code() in RETRYABLE_CODES:
        return WriteOutcomeUnknown(text)
    return TooLarge(text) if any(each in text for each in LIMIT_ERRORS) else error


def _has_changes(response: rpc.TxnResponse) -> bool:
    return any(
        each.HasField("response_put") or each.response_delete_range.deleted or _has_changes(each.response_txn)
        for each in response.responses
    )
