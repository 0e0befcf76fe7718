"""Reverse replication keeps the old cluster in sync after the cutover, so that a rollback is possible.

Each transaction of the new member is normally written to the old cluster as one client transaction. The two clusters
then keep the same revision numbers and key versions. This state is called lockstep. A rollback in lockstep needs no new
copy of the data.

Any of these events ends lockstep:

- Another client writes to the old cluster.
- A transaction is too large for the old cluster, and replication has to split the transaction.
- Replication falls behind, and merges several transactions to catch up.

After lockstep has ended, a change may be written twice if a response is lost. The repeated write is harmless, because
it produces the same values, deletions and leases.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from pyetcd.errors import Compacted
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.compaction import compact
from pyetcd.remote_cluster.errors import WriteOutcomeUnknown
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread

from ..background_task_names import REVERSE_REPLICATION, SAVE_STATE
from ..compare.hashes import compare_hashes, same_history
from ..errors import MigrateError
from ..mirror_interface import MirrorMember
from ..state_file import StateFile
from ..states import StateRecord
from .leases import LeaseReplicator, primary_lease_id
from .reconcile import reconcile
from .save_overwritten_values import ReplacedKeys
from .target_writer import IN_DOUBT_SECONDS, Changes, as_operations, split_operations, write_merged
from .transaction_pipeline import LockstepWriter

BATCH = 200  # revisions read at a time
MERGE_ABOVE_LAG = 2000  # above this lag, catching up takes priority over lockstep unless the lag will clear soon
TREND_SECONDS = 10.0
CATCH_UP_PERIODS = 6  # "soon" as a multiple of TREND_SECONDS
IDLE_SECONDS = 0.02
SAVE_INTERVAL_SECONDS = 1.0
UNEXPECTED_REVISION = "the old cluster has an unexpected revision, for example because another client wrote to it"


class ReverseReplicator:
    """Replicates this member's writes to the old cluster after the cutover, so that a rollback is possible.

    ``position`` is the last revision of this member that has been completely replicated to the old cluster.
    """

    def __init__(
        self, old_cluster: ClusterClient, member: MirrorMember, state_file: StateFile, errors: ErrorTracker
    ) -> None:
        self.old_cluster = old_cluster
        self.member = member
        self.state_file = state_file
        self.errors = errors
        self.log = errors.log
        self.position: int = state_file.get("reverse_at")
        self.lockstep: bool = state_file.get("lockstep", False)
        self.external_writes: int = state_file.get("foreign_writes", 0)
        # whether a reconciliation was started and not finished
        self.needs_reconcile: bool = state_file.get("unmended", False)
        protected_lease = primary_lease_id(state_file.get("claim"))
        self.leases = LeaseReplicator(
            old_cluster, member, lambda revision: self.position >= revision, errors, protected_lease
        )
        self._writer = LockstepWriter(old_cluster, self.leases)
        self._replaced = ReplacedKeys(old_cluster, state_file.state_dir, errors)
        old_cluster.identity.on_external_overwrite(self._replaced.save_after_overwrite)
        self._work = SupervisedThread(REVERSE_REPLICATION, self._step, errors, on_failure=self._handle_failure)
        self._has_begun = False
        self._saved_at = 0.0
        self._trend = 0.0, 0  # the time of the last lag measurement, and the lag in revisions
        self._compacted = -1  # the old cluster's last known compact revision

    def start(self) -> None:
        self._work.start()
        self.leases.start()

    def stop(self) -> None:
        """Stop after the current transaction, and save the last replicated revision.

        Raises MigrateError if the thread does not stop.
        """
        self._work.stop()
        self.leases.stop()
        if not self._work.has_ended(30):
            raise MigrateError("replication to the old cluster did not stop within 30 seconds")
        self._save_position()

    @property
    def lag(self) -> int:
        """The number of revisions by which the old cluster lags."""
        return self.member.revision - self.position

    @property
    def stall_reason(self) -> str:
        """The reason why reverse replication is stalled, or "" if it is not stalled."""
        return self._work.stall_reason

    # -- replication loop --------------------------------------------------------------------------------------------

    def _begin(self) -> None:
        self.old_cluster.switch_to_leader()
        self._find_position()
        self._trend = time.monotonic(), self.lag
        self._has_begun = True

    def _handle_failure(self, problem: Exception) -> float:
        """Prepare to retry after an error, and return the number of seconds to wait before the retry.

        The old cluster may have applied a write whose response was lost, so the retry first checks which changes the
        old cluster has. If a write may still be in flight, the wait is long enough for that write to finish.
        """
        self._has_begun = False
        # the error may have come from a different cluster, whose revision is irrelevant
        self.old_cluster.identity.mark_unverified()
        self.leases.clear_cache()
        self.old_cluster.next_endpoint(self.old_cluster.endpoint)
        may_arrive = isinstance(problem, WriteOutcomeUnknown) or not isinstance(problem, EXPECTED_ERRORS)
        return IN_DOUBT_SECONDS if may_arrive else RETRY_INTERVAL_SECONDS

    def _find_position(self) -> None:
        """Set ``self.position`` to the last revision that was replicated from this member to the old cluster.

        The method can find that revision only while each transaction has the same revision number in both clusters.
        Otherwise, the position stays unchanged, and some changes may be replicated twice.

        If the method finds that other clients have written to the old cluster, it updates the old cluster's keys to
        match this member's keys again.
        """
        if self.needs_reconcile:
            self._reconcile(
                "the previous attempt to make the old cluster's keys match this member's keys was interrupted"
            )
        if not self.lockstep:
            return
        self.old_cluster.identity.mark_own_up_to(self.position)
        old_revision = self.old_cluster.revision()
        if old_revision == self.position:
            return
        self.sync_compaction()
        # Equal hashes prove that the old cluster's additional revisions were replicated from this member.
        if (
            self.position < old_revision <= self.member.revision
            and compare_hashes(self.old_cluster, self.member, old_revision)["equal"]
        ):
            self.old_cluster.identity.mark_own_up_to(old_revision)
            self.position = old_revision
        else:
            self._repair_external_writes(old_revision - self.position)

    def shares_history(self, cluster: ClusterClient) -> bool | None:
        """Check whether ``cluster`` is the old cluster, by comparing its revision history with this member's history.

        Return True if the histories match, False if they differ, or None if they cannot be compared. The comparison
        ignores writes that other clients made to ``cluster`` after the last replicated revision.
        """
        if not self.lockstep:
            # The revision numbers of the two clusters have diverged, so the histories cannot be compared. The old
            # cluster can now be recognized only by a few saved keys and their mod revisions (see ClusterIdentity).
            return None
        for revision in (min(cluster.revision(), self.member.revision), self.position):
            same = same_history(cluster, self.member, revision, compact=False)
            if same is not False:
                return same
        return False

    def sync_compaction(self) -> None:
        """Compact the old cluster to this member's compact revision.

        Compacting keeps the hashes comparable, and keeps the old cluster from growing without limit. If the revision
        numbers of the two clusters have diverged, the method does nothing.

        Raises grpc.RpcError or ClusterUnavailable if the request to the old cluster fails.
        """
        wanted = self.member.compact_revision
        if self.lockstep and self._compacted < wanted <= self.position:
            compact(self.old_cluster, wanted)
            self._compacted = wanted

    def _step(self) -> None:
        if not self._has_begun:
            self._begin()
        if time.monotonic() - self._saved_at > SAVE_INTERVAL_SECONDS:
            self._save_position()
        self.sync_compaction()
        try:
            changes = self.member.changes(self.position, BATCH)
        except Compacted:
            self._reconcile("this member compacted its history before all revisions were replicated to the old cluster")
            return
        if not changes:
            self._work.stopped.wait(IDLE_SECONDS)
            return
        if self.lockstep and self._falls_behind():
            self._leave_lockstep(0)
        if self.lockstep:
            self._write_in_lockstep(changes)
        else:
            self._write_merged(changes)

    def _falls_behind(self) -> bool:
        """Return whether the old cluster is far behind and is not catching up quickly enough.

        The method samples the lag at most once every TREND_SECONDS, and compares each sample with the previous sample.
        A call between two samples returns False. Sampling starts over after a replication outage.
        """
        now, lag, (since, before) = time.monotonic(), self.lag, self._trend
        if now - since < TREND_SECONDS:
            return False
        self._trend = now, lag
        return lag > MERGE_ABOVE_LAG and (before - lag) * CATCH_UP_PERIODS < lag

    def _write_in_lockstep(self, changes: Sequence[tuple[int, Changes]]) -> None:
        for revision, got in self._writer.write_all(changes):
            if got != revision:  # leave lockstep before the hashes can be compared at this revision
                # A transaction that is too large for the old cluster takes one revision for each of its parts.
                operations, _ = as_operations(dict(changes)[revision])
                parts = len(list(split_operations(operations)))
                self._leave_lockstep(got - revision - (parts - 1))
            self.position = revision
            if not self.lockstep:
                self._reconcile(UNEXPECTED_REVISION)
                return

    def _write_merged(self, changes: Sequence[tuple[int, Changes]]) -> None:
        for revision in write_merged(self.old_cluster, self.leases, changes):
            self.position = revision
            if self._work.stopped.is_set():
                return

    def _leave_lockstep(self, extra_revisions: int) -> None:
        if self.lockstep:
            self.lockstep = False
            self.needs_reconcile = self.needs_reconcile or extra_revisions != 0
            self.external_writes += max(extra_revisions, 0)
            self.log.warn(
                "mirror: the revision numbers of the old cluster and this member have diverged. Replication "
                "continues, and no action is needed. A rollback is still possible. After a rollback, this member "
                "becomes a mirror again and starts with a new full copy",
                foreign_writes=self.external_writes,
            )
            self._save_position()

    def _repair_external_writes(self, extra_revisions: int) -> None:
        """Make the old cluster's keys match this member's keys again, after a client wrote directly to the old cluster.

        The method compares all keys, because it is unknown which keys the client changed.
        """
        self._leave_lockstep(extra_revisions)
        self._reconcile(UNEXPECTED_REVISION)

    def _reconcile(self, reason: str) -> None:
        self.log.warn(
            "mirror: the old cluster may be out of sync; comparing all keys, and updating the old cluster's keys to "
            "match this member. The repair is automatic. If a client still writes to the old cluster, point that "
            "client at this member",
            reason=reason,
        )
        self._leave_lockstep(0)
        self.needs_reconcile = True
        self._save_position()
        self.old_cluster.identity.mark_unverified()  # verify the cluster again, because reconciling deletes keys
        self.position = reconcile(self.old_cluster, self.member, self.leases, self._save_external_key)
        self.needs_reconcile = False
        self._save_position()

    def _save_external_key(self, kv: Any, _: bool) -> bool:
        """Back up the old cluster's key-value pair ``kv`` if it came from a client rather than from replication.

        The function ``reconcile`` calls this method to ask whether to keep ``kv``. The method always returns False, so
        ``reconcile`` goes on to overwrite or delete the key.
        """
        self._replaced.save_before_overwrite(kv)
        return False

    def _save_position(self) -> None:
        """Save the last replicated revision in the state file if the revision has changed.

        A failure to write the state file is harmless, because replication can determine its position from the old
        cluster.
        """
        self._saved_at = time.monotonic()
        values = StateRecord(
            reverse_at=self.position,
            lockstep=self.lockstep,
            foreign_writes=self.external_writes,
            unmended=self.needs_reconcile,
        )
        identity = self.old_cluster.identity.as_dict()
        if not {**values, **identity}.items() <= self.state_file.as_dict().items():
            self.errors.attempt(SAVE_STATE, lambda: self.state_file.save(**values, **identity))

    def status(self) -> dict[str, Any]:
        """Return a status dictionary with the last replicated revision and the lag.

        The ``lockstep`` field is true if each transaction has the same revision number in this member and in the old
        cluster. While replication is stalled by an error, the field is always false.
        """
        problem = self.stall_reason
        lockstep = self.lockstep and not problem
        result = {"position": self.position, "lag_revisions": self.lag, "lockstep": lockstep}
        if self.external_writes:
            result["foreign_writes"] = self.external_writes
        return {**result, **({"last_error": problem} if problem else {})}
