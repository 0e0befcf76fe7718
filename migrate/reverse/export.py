"""Replicate a source cluster continuously to a target cluster, through the target's client API.

The export has two modes:

- Lockstep: every transaction gets the same revision number in both clusters, so their hashes match. This mode requires
  a target that starts as an exact copy, such as a cluster that was restored from a snapshot of the source.
- Without lockstep: the target gets the same keys, values and leases as the source, but has its own revision numbers.
  The export begins by comparing all keys and writing the differences to the target.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import grpc
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, error_message
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.compaction import compact
from pyetcd.remote_cluster.endpoint_check import NoIdentityCheck
from pyetcd.remote_cluster.errors import Diverged, SourceCompacted, WriteOutcomeUnknown, WrongCluster
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker, Log
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread

from ..background_task_names import IDENTIFIERS, SAVE_STATE
from ..compare.diff import format_key
from ..compare.hashes import HASH_KV, compare_hashes, equal_hashes
from ..errors import MigrateError
from ..replication.compaction_sync import sync_compaction
from ..replication.lag import LagTracker
from ..replication.watch_session import ReplicationSession
from ..state_file import StateFile
from ..states import StateRecord
from .export_reader import RemoteSource, check_same_prefix, prefix_range
from .leases import LeaseReplicator
from .reconcile import reconcile
from .target_writer import IN_DOUBT_SECONDS, Changes, write_merged
from .transaction_pipeline import LockstepWriter

DELETE = 1
COMPACTION_SECONDS = 2.0
SAVE_INTERVAL_SECONDS = 1.0
NOT_EXPORTED = (
    "users and roles (they are not exported, because etcd's client API cannot copy password hashes)",
    "the remaining TTLs of leases (they are not exported; instead, the export keeps each lease alive in the target "
    "until the lease expires or is revoked in the source)",
    "the atomicity of large transactions (the export splits a transaction that has more than 128 operations; after a "
    "split, the two clusters have different revision numbers)",
    "the revision history and each key's version, create revision and mod revision. To preserve them, restore the "
    "target from a snapshot of the source. They are then preserved for as long as both clusters assign the same "
    "revision numbers",
)
REMEDY = (
    "Check the URL, or pass --overwrite to continue with the cluster that is now at that URL. With --overwrite, the "
    "export starts over and replaces the target's keys with the source's keys"
)


class Export:
    """Continuously replicates a source cluster to a target cluster through the target's client API.

    ``position`` is the source revision up to which the target has all changes. The export saves ``position`` in the
    state file. If ``prefix`` is set, the export replicates only the keys under that prefix and the leases that those
    keys use. The rest of the target is left alone.
    """

    def __init__(
        self,
        source: ClusterClient,
        target: ClusterClient,
        state_file: StateFile,
        log: Log,
        *,
        overwrite: bool,
        prefix: bytes = b"",
    ) -> None:
        check_same_prefix(state_file, prefix)
        self.prefix = prefix
        self.source = source
        self.target = target
        self.state_file = state_file
        self.log = log
        self.errors = ErrorTracker(log, identifiers=IDENTIFIERS)
        self.overwrite = overwrite
        self.source_reader = RemoteSource(source)
        self.position: int = state_file.get("position", 0)
        self.lockstep: bool = state_file.get("lockstep", False)
        self.compact_revision = -1
        self.lag = LagTracker(self.position)
        self.leases = LeaseReplicator(
            target, self.source_reader, lambda revision: self.position >= revision, self.errors, only_used=bool(prefix)
        )
        self.external_keys = 0  # number of keys in the target that other clients wrote
        self._writer = LockstepWriter(target, self.leases)
        self._session: ReplicationSession | None = None
        self._work = SupervisedThread("the export", self._replicate, self.errors, on_failure=self._handle_failure)
        self._repair: Callable[[], object] | None = None  # runs before replication resumes
        self._saved_at = 0.0
        self._knows_leases = not prefix  # only a reconciliation finds the leases that the keys of a prefix use

    def run(self) -> None:
        """Replicate until ``stop`` is called.

        Raises MigrateError if an endpoint belongs to the wrong cluster, or if a new export would have to replace
        existing keys in the target and ``--overwrite`` is not set.
        """
        try:
            self._verify_clusters()
            self._find_position()
        except grpc.RpcError as error:
            raise MigrateError(error_message(error)) from None
        self.leases.start()
        compactions = SupervisedThread("compactions", self._compact, self.errors, interval=COMPACTION_SECONDS)
        compactions.start()
        self._work.run()
        compactions.stop()
        self.leases.stop()
        self._save_position()

    def _replicate(self) -> None:
        """Replicate changes from the source cluster to the target cluster until the watch on the source ends.

        The watch uses one endpoint, and starts at the last revision that the target cluster has received.
        """
        if self._repair is not None:
            self._repair()
            self._repair = None
        session = self._session = ReplicationSession(self.source, self, None, self.lag, gapless=False)
        if not self._work.stopped.is_set():  # ``stop`` may have run before this session existed
            session.run(self._on_watch_healthy)

    def _on_watch_healthy(self) -> None:
        self._work.mark_recovered()
        if (
            self.state_file.get("position") != self.position
            and time.monotonic() - self._saved_at > SAVE_INTERVAL_SECONDS
        ):
            self._save_position()

    def _handle_failure(self, problem: Exception) -> float:
        """Prepare to retry after an error, and return the number of seconds to wait before the retry.

        The target cluster may have applied a write even though the response was lost. The retry therefore first checks
        what the target cluster has applied. The wait gives in-flight writes time to finish before that check.
        """
        if isinstance(problem, (SourceCompacted, Diverged)):
            self._repair = self._reconcile
        elif self._repair is None:
            self._repair = self._find_position
        for cluster in (self.source, self.target):
            cluster.identity.mark_unverified()  # the error may have come from a different cluster
            cluster.next_endpoint(cluster.endpoint)
        self.leases.clear_cache()
        may_arrive = isinstance(problem, WriteOutcomeUnknown) or not isinstance(problem, EXPECTED_ERRORS)
        return IN_DOUBT_SECONDS if may_arrive else RETRY_INTERVAL_SECONDS

    def stop(self) -> None:
        self._work.stop()
        if self._session is not None:
            self._session.stop()

    def status(self, _: dict[str, Any] | None = None) -> dict[str, Any]:
        result: dict[str, Any] = {
            "state": "following",
            "source": self.source.endpoints,
            "target": self.target.endpoints,
        }
        lockstep = self.lockstep and not self._work.stall_reason
        result |= {"revision": self.position, "lockstep": lockstep, "transactions": self.lag.transactions}
        if self.prefix:
            result["prefix"] = format_key(self.prefix)
        result |= {"lag_revisions": self.lag.revisions, "lag_seconds": round(self.lag.seconds, 3)}
        if self.external_keys:
            result["foreign_keys"] = self.external_keys
        if stalled := self.errors.stalls():
            result["stands_still"] = stalled
        if self.errors.last:
            result |= {"last_error": self.errors.last, "last_error_at": self.errors.last_at}
        return {**result, "not_carried": list(NOT_EXPORTED)}

    # -- cluster identity --------------------------------------------------------------------------------------------

    def _verify_clusters(self) -> None:
        """Check that the endpoints still belong to the source and target clusters that the state file records.

        Call this method before writing to the target. If an endpoint now belongs to another cluster, the method raises
        WrongCluster. With ``--overwrite``, the method instead discards the saved progress, so that the export starts
        over.

        Also raises WrongCluster if the source's endpoints belong to more than one cluster.
        """
        source = ClusterIdentity(self.source, self.state_file, "source", lambda cluster: None, lambda: REMEDY)
        if not (self.position or self.state_file.get("target")):
            # A new export has no recorded target to check. Later, ``_find_position`` checks that the target may be
            # overwritten, and records the target.
            source.adopt_or_verify()
            return
        try:
            source.check_endpoints(strict=self.overwrite)
            self._target_identity().check_endpoints(strict=self.overwrite)
        except WrongCluster as problem:
            if not self.overwrite:
                raise
            self.log.warn(
                "export: starting over because --overwrite is set and the source or the target is not the same "
                "cluster as in the last run",
                problem=str(problem),
            )
            self.position, self.lockstep, self.target.identity = 0, False, NoIdentityCheck()
            self.state_file.save(target=None)
            source.reset()
            source.adopt_or_verify()

    def _target_identity(self) -> ClusterIdentity:
        return ClusterIdentity(self.target, self.state_file, "target", self._has_history_of_source, lambda: REMEDY)

    def _has_history_of_source(self, cluster: ClusterClient) -> bool | None:
        if not self.lockstep or self.position <= 1:
            return None
        return equal_hashes(
            cluster, self.source.for_endpoint(self.source.endpoint, self.source.retry_timeout), self.position
        )

    # -- starting position -------------------------------------------------------------------------------------------

    def _find_position(self) -> None:
        """Set ``position`` to the last revision that was copied from the source cluster to the target cluster.

        Replication resumes after that revision. If the revision cannot be determined, the method compares all keys and
        updates the target to match the source. ``position`` is then the source revision at which the keys were
        compared.

        Raises MigrateError if a new export would have to replace keys in the target and ``--overwrite`` is not set.
        """
        target_revision = self.target.revision()
        # In lockstep, both clusters have the same revision numbers, so the target's revision confirms the position.
        if self.lockstep and target_revision == self.position:
            return
        fresh = isinstance(self.target.identity, NoIdentityCheck)
        # If the hashes show that the target is an exact copy of the source, the target's revision is the position.
        if (self.lockstep or fresh) and not self.prefix and self._is_copy_at(target_revision):
            if fresh:
                self._target_identity().adopt_or_verify()
            self.target.identity.mark_own_up_to(target_revision)
            self.position, self.lockstep = target_revision, True
            self._save_position()
            return
        if fresh and not self.overwrite and self._target_has_keys():
            problem = (
                f"the target already contains keys with the prefix {format_key(self.prefix)}"
                if self.prefix
                else "the target already contains keys and is not a copy of the source"
            )
            raise MigrateError(f"{problem}; pass --overwrite to replace those keys")
        if fresh:
            self._target_identity().adopt_or_verify()
        # An export that had already left lockstep keeps its saved position. An export of a prefix compares all keys at
        # every start, because only that comparison finds the leases that the exported keys use.
        if self.lockstep or not self.position or not self._knows_leases:
            self._reconcile()

    def _is_copy_at(self, revision: int) -> bool:
        behind = self.position < revision <= self.source.revision()
        return behind and compare_hashes(self.source, self, revision)["equal"] is True

    def _target_has_keys(self) -> bool:
        key, end = prefix_range(self.prefix)
        return self.target.range(rpc.RangeRequest(key=key, range_end=end, limit=1)).count > 0

    def _reconcile(self) -> None:
        self.lockstep = False
        self.target.identity.mark_unverified()  # verify the target again, because reconciling deletes keys
        self.external_keys = 0
        self.position = reconcile(
            self.target, self.source_reader, self.leases, self._should_keep, prefix_range(self.prefix)
        )
        self._knows_leases = True
        self.lag.record_applied(self.position)
        self._save_position()

    def _should_keep(self, kv: Any, only_in_target: bool) -> bool:
        """Return whether the export must leave ``kv``, a key in the target cluster, unchanged.

        The result is True only if all of these conditions hold:

        - The source cluster does not have the key (``only_in_target`` is true).
        - A client other than the export wrote the key.
        - ``--overwrite`` is not set.
        """
        foreign = only_in_target and not self.overwrite and self.target.identity.is_external(kv)
        self.external_keys += foreign
        return foreign

    # -- the target as a Replica, for the watch session and the hash comparison --------------------------------------

    @property
    def revision(self) -> int:
        return self.position

    def apply_changes(self, requests: Sequence[bytes]) -> list[str]:
        """Write the source's transactions to the target.

        While both clusters have the same revision numbers (lockstep), each source transaction becomes one target
        transaction, so that the numbers stay equal. Otherwise, the transactions are merged into batches.

        Always return an empty list. The ``Replica`` interface uses the result to report keys that differ from the
        source, but this method does not compare keys.
        """
        decoded = [mirror.MirrorRequest.FromString(body) for body in requests]
        changes = [(each.revision, selected) for each in decoded if (selected := self._select(each.events))]
        if self.lockstep:
            changes = self._write_in_lockstep(changes)
        for revision in write_merged(self.target, self.leases, changes):
            self.position = revision
        self.position = max([self.position, *(each.revision for each in decoded)])  # including skipped transactions
        return []

    def _select(self, events: Iterable[kvpb.Event]) -> Changes:
        exported = (event for event in events if event.kv.key.startswith(self.prefix))
        return [(event.type == DELETE, event.kv.SerializeToString()) for event in exported]

    def hash_kv(self, revision: int) -> tuple[int, int]:
        request = rpc.HashKVRequest(revision=revision)
        response = self.target.call(HASH_KV, request, rpc.HashKVResponse.FromString, timeout=60.0)
        return response.hash, response.compact_revision

    def compact(self, revision: int) -> None:
        self.compact_revision = revision
        compact(self.target, revision)

    # -- internals ---------------------------------------------------------------------------------------------------

    def _write_in_lockstep(self, changes: list[tuple[int, Changes]]) -> list[tuple[int, Changes]]:
        """Replay each transaction separately on the target cluster, to preserve the revision numbers.

        Stop early if a transaction gets a different revision number than it had in the source cluster. Return the
        transactions in ``changes`` that were not written.
        """
        for done, (revision, got) in enumerate(self._writer.write_all(changes), start=1):
            self.position = revision
            if got != revision:
                self.lockstep = False
                self.log.warn(
                    "export: the revision numbers of the source and the target have diverged; the export continues, "
                    "but the target now has its own revision numbers",
                    source=revision,
                    target=got,
                )
                return changes[done:]
        return []

    def _compact(self) -> None:
        if self.lockstep:
            sync_compaction(self.source, self)

    def _save_position(self) -> None:
        """Save the last replicated revision in the state file.

        An error while saving is not fatal, because ``_find_position`` can work out where to resume after a restart.
        """
        self._saved_at = time.monotonic()
        values = StateRecord(position=self.position, lockstep=self.lockstep, prefix_hex=self.prefix.hex() or None)
        identities = {**self.source.identity.as_dict(), **self.target.identity.as_dict()}
        self.errors.attempt(SAVE_STATE, lambda: self.state_file.save(**values, **identities))
