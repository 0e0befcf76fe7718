"""The migration lock, which lets only one migration of a source cluster perform a cutover.

The lock is an ordinary key in the source cluster. The key's value is saved in the "claim" entry of the state file.

A cutover writes the key before it blocks writes to the source cluster. The key is replicated to the new cluster like
any other key, so the two clusters keep the same hashes and revisions.

The key's name contains the ID of the source cluster. If the key is copied to a cluster with a different ID, that
cluster is not locked.

The lock is released if the cutover is undone or rolled back. After a completed migration, the key stays in the source
cluster.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Callable, Sequence
from typing import Any

import grpc
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RETRYABLE_CODES, TXN, ClusterClient, error_message
from pyetcd.remote_cluster.errors import ClusterUnavailable, WriteOutcomeUnknown

from ..errors import MigrateError
from ..formatting import format_time
from ..state.state_file import StateFile

LOCK_PREFIX = b"pyetcd/migrate/claim/"
COMPLETED_PREFIX = b"pyetcd/migrate/completed/"
IN_DOUBT_SECONDS = 8.0  # after this time, etcd has abandoned a request that got no response


class MigrationLock:
    """A lock that prevents two migrations of the same source cluster from both performing a cutover.

    The lock is a key in the source cluster. The migration records the lock in its state file before writing the key.
    The record stays until the deletion of the key is confirmed.
    """

    def __init__(self, source: ClusterClient, state_file: StateFile, name: str, client_urls: Sequence[str]) -> None:
        self.source = source
        self.state_file = state_file
        self._holder = {"name": name, "address": ",".join(client_urls)}
        self._in_doubt_until = 0.0  # the time until which an unacknowledged lock request may still be applied
        self._own_ids: list[str] = []  # this process's lock IDs, because the mirror may still have a released lock

    @property
    def key(self) -> bytes:
        known = self.state_file.get("cluster") or {}
        prefix = self.state_file.get("prefix_hex")  # Several prefixes of one cluster can move independently.
        return LOCK_PREFIX + f"{known.get('id', '')}{f'/{prefix}' if prefix else ''}".encode()

    def new_value(self) -> dict[str, Any]:
        """Return a new, unique value for the lock key. Call this method once for each cutover attempt."""
        # Never reuse an ID from the state file. A user could copy the data directory and run a second migration on the
        # copy. With the same ID, both migrations would believe that they hold the lock.
        self._own_ids.append(secrets.token_hex(8))
        return {"id": self._own_ids[-1], **self._holder, "since": round(time.time(), 3)}

    def acquire(self) -> None:
        """Acquire the migration lock by creating the lock key in the source cluster.

        Before calling this method, save the result of ``new_value()`` in the state file under the name "claim". That
        result becomes the value of the lock key.

        Raises:
            MigrateError: If another migration holds the lock. The message names that migration.
            ClusterUnavailable: If the source cluster does not respond.
            grpc.RpcError: If the source cluster rejects the request.
        """
        self.source.identity.check_still_same()
        value = self._value()
        request = rpc.TxnRequest(compare=[self._unchanged(0)])
        request.success.add().request_put.CopyFrom(rpc.PutRequest(key=self.key, value=value))
        try:
            response = self.source.call_once(TXN, request, rpc.TxnResponse.FromString)
        except grpc.RpcError as error:
            if error.code() in RETRYABLE_CODES:
                self._in_doubt_until = time.monotonic() + IN_DOUBT_SECONDS
                raise ClusterUnavailable(f"the source did not respond: {error_message(error)}") from None
            raise
        if not response.succeeded:
            found = self._read_from(self.source)
            raise MigrateError(
                lock_held_message(found)
                if found
                else "cannot acquire the migration lock, because another migration held the lock. The lock is now "
                "free; retry the cutover"
            )

    def check_held(self) -> None:
        """Raise MigrateError unless this migration still holds the migration lock."""
        found = self._read_from(self.source)
        if found is None or found.value != self._value():
            raise MigrateError(
                "the migration lock was deleted or replaced on the source during the cutover; check that no other "
                "migration is running, and retry"
            )

    def describe_conflict(self, read: Callable[[rpc.RangeRequest], rpc.RangeResponse]) -> str:
        """Return a message if another migration holds the lock, or "". ``read`` reads the source or its mirror."""
        for found in read(rpc.RangeRequest(key=self.key)).kvs:
            if not any(each.encode() in found.value for each in self._own_ids):
                return lock_held_message(found)
        return ""

    def mark_completed(self) -> None:
        """Record in the source that its data is outdated, so that no later move copies it by mistake."""
        request = rpc.TxnRequest()
        key = COMPLETED_PREFIX + self.key.removeprefix(LOCK_PREFIX)
        request.success.add().request_put.CopyFrom(rpc.PutRequest(key=key, value=self._value()))
        self.source.identity.check_still_same()
        self.source.call(TXN, request, bytes)

    def is_held_at(self, cluster: ClusterClient) -> bool | None:
        """Return True if ``cluster`` has this migration's lock key, or None (unknown) if the key is missing.

        The key proves that ``cluster`` is the migration's source cluster. A missing key proves nothing, because the key
        exists only while the lock is held.
        """
        found = self._read_from(cluster)
        return True if found is not None and found.value == self._value() else None

    def release(self) -> None:
        """Delete the migration lock if this migration holds it.

        Raises WriteOutcomeUnknown if an earlier request to acquire the lock got no response and may still be applied.
        """
        if self.state_file.get("claim") is None:
            return
        if not self.delete_from(self.source) and time.monotonic() < self._in_doubt_until:
            raise WriteOutcomeUnknown(
                "the source did not respond to the request for the migration lock. The request may still succeed in "
                "the next few seconds, so the lock cannot be released yet"
            )

    def delete_from(self, cluster: ClusterClient) -> bool:
        """Delete this migration's lock key or its replicated copy, and return whether the key existed."""
        found = self._read_from(cluster)
        if found is not None and found.value == self._value():
            request = rpc.TxnRequest(compare=[self._unchanged(found.mod_revision)])
            request.success.add().request_delete_range.key = self.key
            request.failure.add().request_range.key = self.key  # other implementations also support this form
            cluster.call(TXN, request, rpc.TxnResponse.FromString)
            return True
        return False

    def _value(self) -> bytes:
        return json.dumps(self.state_file.get("claim"), sort_keys=True).encode()

    def _read_from(self, cluster: ClusterClient) -> kvpb.KeyValue | None:
        return next(iter(cluster.range(rpc.RangeRequest(key=self.key)).kvs), None)

    def _unchanged(self, revision: int) -> rpc.Compare:
        return rpc.Compare(result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=self.key, mod_revision=revision)


def lock_held_message(lock_kv: kvpb.KeyValue) -> str:
    """Return an error message that names the holder of the migration lock and explains how to remove the lock."""
    return (
        f"the migration lock on the source is held by {_holder(lock_kv.value)}. The lock prevents two migrations of "
        "the same cluster from both cutting over. If the migration that holds the lock was abandoned, remove its lock "
        f"with: etcdctl del {lock_kv.key.decode()}"
    )


def _holder(value: bytes) -> str:
    try:
        claim = json.loads(value)
        since = format_time(claim["since"])
        return f"the member {claim['name']} at {claim['address']} since {since} (lock ID {claim['id']})"
    except (ValueError, KeyError, TypeError):
        return f"an unknown owner (the lock has an unrecognized value of {len(value)} bytes)"
