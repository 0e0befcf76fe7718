"""Write keys from an archive to a running etcd cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.remote_cluster.client import ClusterClient, error_message
from pyetcd.remote_cluster.leases import GRANT, TIME_TO_LIVE

from ..value_format import format_key
from .results import RecoveryAction as Action
from .results import RecoveryOutcome

TXN = "/etcdserverpb.KV/Txn"
KEY_ERRORS = (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND)
"""Errors that affect only one key, such as a value that is too large. The recovery continues with the next key."""


@dataclass
class KeyRecovery:
    """Writes archived keys to a running cluster, one at a time. No key is ever deleted.

    A key is not written if another client changes it between the recovery's read and write.

    Attributes:
        target: The running cluster.
        lease_ttls: The granted TTL of each lease in the archive, by ID.
        overwrite: Whether to replace a value that differs from the value in the archive.
        leased_keys: What to do with a key whose lease no longer exists: ``skip``, ``new-lease`` or ``permanent``.
        dry_run: Whether to report the actions without performing them.
    """

    target: ClusterClient
    lease_ttls: Mapping[int, int]
    overwrite: bool = False
    leased_keys: str = "skip"
    dry_run: bool = False
    _new_leases: dict[int, int] = field(default_factory=dict, init=False)

    def run(self, keys: Iterable[KeyValue]) -> Iterator[RecoveryOutcome]:
        """Recover each key, and yield its outcome. Raises ClusterError or grpc.RpcError if the cluster fails."""
        for kv in keys:
            try:
                action, detail = self._recover(kv)
            except grpc.RpcError as error:
                # gRPC's size limit has the same status code as a full database, which affects all keys.
                if error.code() not in KEY_ERRORS and "larger than max" not in error_message(error):
                    raise
                action, detail = Action.FAIL, error_message(error)
            yield RecoveryOutcome(action, format_key(kv.key), detail)

    def _recover(self, kv: KeyValue) -> tuple[Action, str]:
        current = next(iter(self.target.range(rpc.RangeRequest(key=kv.key)).kvs), None)
        if current is not None and current.value == kv.value:
            return Action.UNCHANGED, ""
        if current is not None and not self.overwrite:
            return (
                Action.SKIP,
                f"the key has a different value, which was written at revision {current.mod_revision}; pass "
                "--overwrite to replace it",
            )
        lease, detail = self._choose_lease(kv.lease)
        if lease is None:
            return Action.SKIP, detail
        if not self.dry_run and not self._put(kv, lease, 0 if current is None else current.mod_revision):
            return Action.FAIL, (
                "another client changed the key during the recovery, so the archived value was not written. To "
                "replace the new value, run the command again with --overwrite"
            )
        return Action.CREATE if current is None else Action.OVERWRITE, detail

    def _choose_lease(self, original: int) -> tuple[int | None, str]:
        """Choose the lease for a recovered key whose archived lease ID is ``original``.

        Return the lease ID and an explanation for the user. The ID is 0 for no lease, or None if the key must be
        skipped.
        """
        if not original:
            return 0, ""
        if self._exists(original):
            return original, f"attached to its lease {original:x}, which still exists"
        if self.leased_keys == "permanent":
            return 0, (
                f"the key's lease {original:x} no longer exists, so the recovered key has no lease and never expires"
            )
        if self.leased_keys == "skip":
            return None, (
                f"the key's lease {original:x} no longer exists. To recover the key, pass --leased-keys new-lease or "
                "--leased-keys permanent"
            )
        ttl = self.lease_ttls[original]
        if not self.dry_run and not self._exists(self._new_leases.get(original, 0)):
            request = rpc.LeaseGrantRequest(TTL=ttl)
            self._new_leases[original] = self.target.call(GRANT, request, rpc.LeaseGrantResponse.FromString).ID
        return self._new_leases.get(original, 0), f"attached to a new lease, which expires after {ttl} seconds"

    def _exists(self, lease: int) -> bool:
        request = rpc.LeaseTimeToLiveRequest(ID=lease)
        return bool(lease) and self.target.call(TIME_TO_LIVE, request, rpc.LeaseTimeToLiveResponse.FromString).TTL > 0

    def _put(self, kv: KeyValue, lease: int, mod_revision: int) -> bool:
        """Write ``kv`` to the cluster, unless the key has changed since revision ``mod_revision``.

        Return whether the key now has the value ``kv.value``.
        """
        request = rpc.TxnRequest(
            compare=[rpc.Compare(key=kv.key, target=rpc.Compare.MOD, mod_revision=mod_revision)],
            success=[rpc.RequestOp(request_put=rpc.PutRequest(key=kv.key, value=kv.value, lease=lease))],
            failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=kv.key))],
        )
        response = self.target.call(TXN, request, rpc.TxnResponse.FromString)
        # After a lost response, the retry fails its comparison because the first attempt has succeeded.
        return response.succeeded or any(each.value == kv.value for each in response.responses[0].response_range.kvs)
