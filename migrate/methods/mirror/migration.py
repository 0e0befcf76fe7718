"""Coordinate one migration from the initial copy to completion, and execute commands such as ``verify``.

A migration copies the source cluster's data to a new pyetcd member, and then replicates the source's changes to that
member. Two problems make a new copy necessary:

- The source compacts revisions that the member has not received.
- The histories of the source and the member diverge.

The member keeps serving while the new copy is made. The process then stops the member and restarts itself to load the
new copy.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

import grpc
from pyetcd.base.log_interface import NO_LOG
from pyetcd.remote_cluster.client import RETRY_SECONDS, ClusterClient, error_message
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker, Log
from pyetcd.remote_cluster.snapshot import DownloadBackoff
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread, run_or_retry_later

from ...background_task_names import HEALTH_CHECK, MIRROR_STARTUP, PRIMARY_LEASE, SOURCE_IDENTITY, UNFENCE
from ...errors import MigrateError
from ...fencing.fence_removal import ActiveFence
from ...fencing.split_brain_guard import RENEW_SECONDS
from ...fencing.unblock_source_after_crash import UNFENCE_TIMEOUT_SECONDS, leftover_fence_message
from ...mirror_interface import DataDirBuilder, MirrorMember
from ...preflight.adopted_settings import added_settings
from ...preflight.plan import FENCES
from ...runner.coordinator import FENCE_SECONDS, SHUTDOWN_SECONDS, STARTUP_SECONDS, CutoverCoordinator
from ...source.compaction_sync import sync_compaction
from ...source.membership import save_membership
from ...state.changed_clusters import next_step
from ...state.operation_mutex import SHUTDOWN_TIMEOUT_SECONDS, OperationLock
from ...state.options import MigrationOptions
from ...state.state_file import StateFile
from ...state.states import PRIMARY_STATES, State
from .copy.auth import AuthReader
from .copy.full_resync import FullResync
from .copy.prepare_data_dir import DataDirPreparer
from .forced_cutover import handle_forced_cutover
from .member_identity import find_member_mismatch
from .mirror_target import MirrorTarget
from .overwrite_check import OverwriteCheck
from .replication.access_guard import AccessGuard
from .replication.auth_sync import AuthSync
from .replication.lease_sync import LeaseSync
from .replication.source_replicator import SourceReplicator
from .replication_direction import Replication
from .returning_source import fence_returning_source
from .status import mirror_fields
from .verification import Verification

LEASE_SECONDS = 5.0
COMPACTION_SECONDS = 2.0
AUTH_SECONDS = 5.0
REFRESH_SECONDS = 60.0  # interval for refreshing the source's identity
SYNC_SAVE_SECONDS = 30.0  # interval for saving when the mirror was last in sync
WHILE_FOLLOWING = frozenset((State.FOLLOWING,))


class Migration:
    """Coordinates the migration of one cluster to pyetcd, from the initial copy to completion.

    One process runs both this object and the new pyetcd member, which mirrors the source cluster. The process calls
    these methods in order:

    1. ``prepare`` builds the member's data directory, before the member starts.
    2. ``start_replication`` runs once the member serves clients.
    3. ``prepare_shutdown`` runs at shutdown.

    Attributes:
        replication: Controls the direction of replication. None until the member serves clients.
        verification: Compares the member's data with the source's data. None until the member serves clients.
        restart_needed: Whether the member was stopped in order to load a new copy of the source's data. The process
            then restarts itself, unless ``shutdown_requested`` is true.
        shutdown_requested: Whether a signal or ``pyetcd migrate stop`` has asked the process to exit.
        abort_copy: A function that terminates the process, set by the command-line code. It handles a
            ``pyetcd migrate stop`` that arrives before the member serves clients, such as during the initial copy.
    """

    def __init__(self, options: MigrationOptions, state_file: StateFile, builder: DataDirBuilder, log: Log) -> None:
        self.options = options
        self.state_file = state_file
        self.log = log
        self.errors = ErrorTracker(log)
        self.source = ClusterClient(options.endpoints, options.access)
        advice = partial(next_step, state_file, "source")
        self.identity = ClusterIdentity(self.source, state_file, "cluster", self._shares_history, advice)
        self.preparer = DataDirPreparer(options, state_file, builder, self.identity, self.errors)
        self.progress = self.preparer.progress
        self.restart_needed = self.shutdown_requested = False
        self.abort_copy: Callable[[], object] = lambda: None
        self._auth = AuthReader(self.source, state_file, builder, options.max_rate)
        self._lock = OperationLock(self.errors)
        self.fence = ActiveFence(options, self.source, state_file, self.errors, self._lock.shutdown)
        self._target = MirrorTarget(state_file, self.fence, self._lock, options.listen_urls, options.client_urls)
        self._target.source_configs = options.source_configs
        self.coordinator = CutoverCoordinator(self._target, state_file, self.fence, self._lock, self.errors)
        self._tasks: list[SupervisedThread] = []
        self._has_begun = threading.Event()

    @property
    def replication(self) -> Replication | None:
        return self._target.replication

    @property
    def verification(self) -> Verification | None:
        return self._target.verification

    @property
    def fences(self) -> dict[str, str]:
        return {name: text for name, text in FENCES.items() if name != "none" or self.options.forward_writes}

    def target_fields(self, state: State) -> Iterator[tuple[str, Any]]:
        if self.replication is not None:
            yield from mirror_fields(self.replication, state)

    def _shares_history(self, cluster: ClusterClient) -> bool | None:
        if self.replication is None or "forced" in self.state_file.get("cutover", {}):  # A promotion ends the history.
            return None
        return self.replication.shares_history(cluster)

    # -- lifecycle ---------------------------------------------------------------------------------------------------

    def prepare(self) -> None:
        """Prepare the new member's data directory before the member starts.

        Raises MigrateError in these cases:

        - Another process is running on a copy of this data directory, and has taken over from the source cluster.
        - The migration is already complete, or the directory belongs to a member that is not part of a migration.
        - An endpoint does not belong to the source cluster, and the member is not the primary.
        - Copying the source cluster's data fails.
        """
        self.fence.primary_lease.check_no_other_primary()
        self._remove_leftover_fence()
        if self.state_file.state is not State.REVERSING:  # Otherwise, held clients wait until the member serves.
            self.coordinator.router.try_route()
        self.preparer.run()
        self._target.settings = {**added_settings(self.options.settings, self.state_file), **self.options.settings}

    def _remove_leftover_fence(self) -> None:
        """Unblock writes to the source cluster if the previous migration process left them blocked.

        This step runs before the data is copied, because the copy may take hours. If the step fails, a periodic task
        keeps retrying the step once the new member serves clients.
        """
        if closed := leftover_fence_message(self.state_file):
            self.errors.record("unfencing the source", closed)
            self.source.retry_timeout = UNFENCE_TIMEOUT_SECONDS
            self.fence.try_remove()
            self.source.retry_timeout = RETRY_SECONDS

    def start_replication(self, member: MirrorMember) -> None:
        """Start replication in a background thread.

        This method is called on the event loop thread of ``member``, once the member is serving clients.
        """
        if self.state_file.state not in PRIMARY_STATES:
            member.set_suspended(self.state_file.get("suspended", ""))
        work = MIRROR_STARTUP, partial(self._run, member), self.errors
        threading.Thread(target=run_or_retry_later, args=work, name="migration", daemon=True).start()

    def prepare_shutdown(self) -> None:
        """Prepare for shutdown.

        Any running cutover or rollback is aborted first, which can take up to SHUTDOWN_SECONDS.
        """
        self._lock.shut_down(self.source, SHUTDOWN_SECONDS)
        self.errors.log = NO_LOG  # work that is still in progress fails only because the member stops
        for task in self._tasks:
            task.stop()
        if self.verification is not None:
            self.verification.stop()
        if self.replication is not None:
            self.replication.replicator.request_stop()
        self.fence.primary_lease.revoke(SHUTDOWN_TIMEOUT_SECONDS)

    def can_restart(self) -> bool:
        """Return whether a new process would serve the member's data again, without first copying the source."""
        state = self.state_file.state
        if self.shutdown_requested or state is State.DONE:  # ``prepare`` rejects a completed migration.
            return False
        return state in PRIMARY_STATES or bool(self.state_file.get("moved_in"))

    def _run(self, member: MirrorMember) -> None:
        self.source.has_comparable_history = self.state_file.get("base") != "range"
        replication = self._target.replication = self._build_replication(member)
        self.identity.mark_unverified()  # verify again, now that there is a history to compare
        member.forward_to(replication.forwarder)
        if self.state_file.state not in PRIMARY_STATES:
            replication.fence_member()
            try:
                member.clear_alarms()
            except EXPECTED_ERRORS as error:
                self.errors.record("failed to clear the alarms that were copied from the source", error)
        if self.state_file.state is State.CUTTING_OVER:
            self.errors.record("undoing an interrupted cutover", "the previous process exited during the cutover")
            replication.undo_cutover()
        if self.state_file.state is State.FOLLOWING and (self.source.has_quorum or not self.options.once):
            replication.replicator.start()
        elif self.state_file.state is State.REVERSING:
            self._resume_reverse(replication)
        if not self.options.once:  # the verification of a one-time copy replicates leases, users and compactions
            self._start_tasks(replication)
        # A source that was down at startup may return empty, and the mirror then has the only copy.
        if self.options.overwrite and self.preparer.recognized_endpoints:
            self._tasks.append(OverwriteCheck(replication, self.preparer))
            self._tasks[-1].start()
        self._has_begun.set()

    def _resume_reverse(self, replication: Replication) -> None:
        if reason := find_member_mismatch(replication.member, self.state_file, self.fence.migration_lock.key):
            self.state_file.save(member={"mismatch": reason})
            advice = next_step(self.state_file, "target")
            self.errors.record("not replicating to the old cluster", f"{reason}. {advice}")
        else:
            replication.start_reverse()

    def _build_replication(self, member: MirrorMember) -> Replication:
        leases, users = LeaseSync(self.source, member), AuthSync(self.source, member, self._auth.read)
        self._target.verification = Verification(self.state_file, leases, users, self.errors)
        resync = FullResync(
            self._copy_again, partial(self._request_restart, member), self.errors, self.state_file, self.progress
        )
        replicator = SourceReplicator(leases, users, self.state_file, resync, self.errors)
        backoff = DownloadBackoff(self._auth.progress, RETRY_INTERVAL_SECONDS)
        access = AccessGuard(users, self.state_file, self._lock, self.errors, backoff)
        return Replication(replicator, self.fence, self._lock, access, forwards=self.options.forward_writes)

    def _copy_again(self) -> None:
        if self.state_file.state is not State.DONE:  # a forced cutover can overtake a new copy
            self.preparer.copy()

    def _request_restart(self, member: MirrorMember) -> None:
        if self.state_file.state is not State.DONE:
            self.restart_needed = True
            member.stop()

    # -- periodic tasks ----------------------------------------------------------------------------------------------

    def _start_tasks(self, replication: Replication) -> None:
        """Start the periodic replication of leases, compactions and users, which do not appear in watch events."""
        replicator = replication.replicator
        compactions = partial(sync_compaction, self.source, replication.member)
        tasks: list[tuple[str, float, Callable[[], object], Container[State]]] = [
            ("leases of the source", LEASE_SECONDS, replicator.leases.refresh, WHILE_FOLLOWING),
            ("compactions of the source", COMPACTION_SECONDS, compactions, WHILE_FOLLOWING),
            ("users and roles of the source", AUTH_SECONDS, replication.access.refresh, frozenset(State)),
            (SOURCE_IDENTITY, REFRESH_SECONDS, self.identity.refresh, WHILE_FOLLOWING),
            (UNFENCE, FENCE_SECONDS, self.fence.remove_unless_needed, frozenset(State)),
        ]
        for name, period, task, states in tasks:
            self._tasks.append(
                SupervisedThread(name, partial(self._run_task, task, states), self.errors, interval=period)
            )
        # These tasks also run during a cutover or rollback. They change no data, and they can be slow if a cluster is
        # down.
        for name, work in (
            (HEALTH_CHECK, self._poll_health),
            (PRIMARY_LEASE, self.fence.primary_lease.renew),
            ("inspecting the source", self._inspect_source),
            ("fencing the old cluster", partial(fence_returning_source, self.identity, self.state_file, self.log)),
        ):
            self._tasks.append(SupervisedThread(name, work, self.errors, interval=RENEW_SECONDS))
        self._tasks.append(self.coordinator.router.retries())
        for each in self._tasks:
            each.start()

    def _inspect_source(self) -> None:
        state = self.state_file.state
        with suppress(*EXPECTED_ERRORS):  # Replication reports the same failures.
            if state in (State.FOLLOWING, State.COPYING):
                save_membership(self.source, self.state_file, self.options.endpoints)
            if state is State.REVERSING or (state is State.FOLLOWING and not self.state_file.get("claim")):
                self.preparer.checks.run_once()

    def _poll_health(self) -> None:
        if self.replication is not None and self.state_file.state in (State.FOLLOWING, State.REVERSING):
            health = self.replication.health
            health.poll()
            is_due = health.synced_at > self.state_file.get("synced_at", 0.0) + SYNC_SAVE_SECONDS
            if is_due and self.state_file.state is State.FOLLOWING:
                with suppress(OSError):  # an earlier time only makes a forced cutover overstate the possible loss
                    self.state_file.save(synced_at=health.synced_at)

    def _run_task(self, task: Callable[[], object], states: Container[State]) -> None:
        """Run ``task`` if the migration is in one of ``states``. Wait first for any cutover or rollback to finish."""
        with self._lock.mutex:
            if self.state_file.state in states:
                if states is WHILE_FOLLOWING:  # these tasks copy data from the source
                    self.identity.check_still_same()
                task()

    # -- commands ----------------------------------------------------------------------------------------------------

    def wait_until_serving(self) -> None:
        """Wait until the new pyetcd member serves clients.

        The method waits only in the migration states "following", "cutting over" and "reversing", which can begin
        before the member is ready. In any other state, the method returns immediately.

        Raises MigrateError if the member is not ready within STARTUP_SECONDS.
        """
        serves_soon = self.state_file.state in (State.FOLLOWING, State.CUTTING_OVER, State.REVERSING)
        if serves_soon and not self._has_begun.wait(STARTUP_SECONDS):
            why = self.errors.stall_reason(MIRROR_STARTUP) or "it is still starting"
            raise MigrateError(f"this member is not ready yet: {why}")

    def verify(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the ``verify`` command: compare this member's data with the source cluster and return the result.

        An interrupted verification is resumed, unless the option ``restart`` is set in ``request``.

        Raises MigrateError in these cases:

        - This member is not serving yet, or the migration is not in the ``following`` state.
        - Another verification is already running.
        - The verification is stopped, or a request to the source cluster fails.
        """
        self.wait_until_serving()
        if self.verification is None or self.state_file.state is not State.FOLLOWING:
            raise MigrateError(
                f"cannot verify the mirror in the state '{self.state_file.state.value}'. The mirror must be "
                "replicating from the source (state 'following')"
            )
        try:
            return self.verification.run(bool(request.get("restart")))
        except grpc.RpcError as error:
            raise MigrateError(
                f"the verification was interrupted ({error_message(error)}); run it again to resume"
            ) from None

    def cutover(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the ``cutover`` command, and return a report for the user.

        After a cutover, the new pyetcd member accepts client writes in place of the source cluster.

        If the request has ``dry_run`` set, change nothing, and return the steps, unmet preconditions and warnings.
        """
        self.wait_until_serving()
        if not request.get("force"):
            return self.coordinator.handle("cutover", request)
        force = partial(handle_forced_cutover, self.state_file, self.replication, request, self.options.listen_urls)
        if request.get("dry_run"):
            return force()
        # Silence the error tracker. The cutover ends the errors of the background tasks that need the source, and the
        # tracker would log that as a recovery although the source is still lost.
        log, self.errors.log = self.errors.log, NO_LOG
        try:
            return force()
        except Exception:
            self.errors.log = log
            raise

    def rollback(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the ``rollback`` command, which switches back to the old cluster.

        Return a report for the user.

        ``request`` holds the command's options. If the ``dry_run`` option is set, the method only checks the
        preconditions and returns the results.
        """
        self.wait_until_serving()
        return self.coordinator.handle("rollback", request)

    def stop(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle ``pyetcd migrate stop``: stop this process and its member, so that the migration can be resumed later.

        If the request has ``complete`` set, finalize the migration instead. The process and its member then keep
        running.
        """
        if request.get("complete"):
            self.wait_until_serving()
            report = {**self.coordinator.complete(request), "start_command": self.options.start_command}
            if self.options.start_warning:
                report["warnings"] = [*report.get("warnings", ()), self.options.start_warning]
            return report
        self.request_shutdown()
        if self.replication is None:
            self.abort_copy()
        else:
            self.replication.member.stop()
        return {"state": self.state_file.state.value}

    def request_shutdown(self) -> None:
        """Mark the process as shutting down, without stopping the member.

        When the member stops later, the process exits instead of restarting.
        """
        self.shutdown_requested = True
