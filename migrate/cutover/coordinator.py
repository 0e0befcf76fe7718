"""Run the cutover, the rollback or the final completion of a migration, after checking its preconditions."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker, describe_error
from pyetcd.remote_cluster.supervised_thread import run_or_retry_later

from ..background_task_names import SAVE_STATE
from ..compare.verify import Verification
from ..errors import MigrateError
from ..plan import KINE_STEPS, cutover_steps
from ..preflight.context import Context
from ..preflight.detect_source_clients import observe_usage
from ..preflight.facts import ClusterFacts
from ..preflight.source_checks import KINE_WARNING
from ..replication_direction import Replication
from ..reverse.handover import Review, require_accepted, review_switch, settle
from ..state_file import StateFile
from ..states import State
from .cutover import Cutover
from .fence_removal import ActiveFence
from .fences import RESPONSE_TIMEOUT_SECONDS, Fence, HoldFence, make_fence
from .forced_cutover import STEPS, current_loss, force_cutover, state_condition
from .health import is_unavailable
from .kine_cutover import can_fence_kine, cut_over_from_kine
from .lost_source import source_condition
from .operation_mutex import OperationLock
from .options import CutoverOptions
from .preconditions import (
    Precondition,
    all_blockers_transient,
    conditions_as_json,
    cutover_preconditions,
    preflight_conditions,
    require_all,
    rollback_preconditions,
)
from .rollback import Rollback

SETTLE_SECONDS = 3.0  # how long to wait for transient blockers to clear
POLL_SECONDS = 0.1


class CutoverCoordinator:
    """Checks the preconditions for a migration's cutover, rollback or completion, and runs that operation.

    ``replication`` controls the direction of replication. ``verification`` compares the new member's data with the
    source cluster. Both attributes are None until the new member serves clients.
    """

    def __init__(
        self,
        state_file: StateFile,
        fence: ActiveFence,
        lock: OperationLock,
        errors: ErrorTracker,
        listen_urls: Sequence[str] = (),
    ) -> None:
        self._listen_urls = listen_urls
        self.replication: Replication | None = None
        self.verification: Verification | None = None
        self._state_file = state_file
        self._fence = fence
        self._lock = lock
        self._errors = errors

    # -- preconditions ------------------------------------------------------------------------------------------------

    def plan_cutover(self, options: CutoverOptions, *, poll: bool = False) -> dict[str, Any]:
        """Return a dry run of a cutover: its steps, its preconditions, and a message for each unmet precondition.

        If ``poll`` is true, the method first queries the health of both clusters.
        """
        self._make_fence(options)
        if poll:
            self._wait_for_conditions(partial(self._cutover_conditions, options))
        steps = list(KINE_STEPS) if self._fence.source.is_kine else cutover_steps(options.fence)
        conditions = self._cutover_conditions(options) + (self._preflight_conditions(options) if poll else [])
        return {"steps": steps, **conditions_as_json(conditions)}

    def find_clients(self, fence: str) -> dict[str, Any]:
        """Observe the source cluster for a few seconds to find out which clients still use it.

        ``fence`` is the ``--fence`` value, which selects how the cutover will block the writes of those clients.

        Return a dictionary with these fields:

        - ``warnings``: Messages for the user about those clients.
        - ``usage``: The clients' activity (see SourceUsage). This field is present only if the observation succeeded.
        """
        replication = self.replication
        if replication is None or self._state_file.state is not State.FOLLOWING:
            return {"warnings": []}
        if is_unavailable(replication.health.source_problems):  # An unmet precondition reports the outage.
            return {"warnings": []}
        if replication.source.is_kine:
            return {"warnings": [KINE_WARNING]}
        try:
            usage = observe_usage(replication.source, own_watches=1, own_renewals=replication.forwarder.count_streams)
            auth_enabled = replication.member.auth().enabled
        except EXPECTED_ERRORS as error:
            return {"warnings": [f"Cannot determine whether clients still use the source: {describe_error(error)}"]}
        warnings = usage.cutover_warnings(fence, auth_enabled=auth_enabled, forwards=replication.forwards)
        return {"warnings": warnings, "usage": usage.as_dict()}

    def plan_forced_cutover(self, options: CutoverOptions) -> dict[str, Any]:
        """Return the plan for a forced cutover, without performing the cutover.

        The plan lists the steps, the preconditions, and a message for each unmet precondition. If all preconditions
        are met, the plan also says which writes may not have been replicated to the new pyetcd server.
        """
        plan = {"steps": list(STEPS), **conditions_as_json(self._forced_conditions(options)), "warnings": []}
        return (
            plan
            if plan["obstacles"] or self.replication is None
            else {**plan, **current_loss(self.replication, options.bump_revision)}
        )

    def plan_rollback(self, options: CutoverOptions, *, poll: bool = False) -> dict[str, Any]:
        """Check whether a rollback is possible, without starting the rollback.

        Return the rollback's preconditions, and a message for each unmet precondition. If ``poll`` is true, the method
        first queries the health of the old cluster and the new member.
        """
        if poll:
            self._wait_for_conditions(partial(self._rollback_conditions, options.max_lag))
        conditions = self._rollback_conditions(options.max_lag)
        review = self._review() if poll and all(each.met for each in conditions) else Review([], [])
        conditions += [Precondition(False, text) for text in review.blockers(options.accept_renumbering)]
        return {**conditions_as_json(conditions), "warnings": review.notices(options.accept_renumbering)}

    def _review(self) -> Review:
        assert self.replication is not None and self.replication.reverse is not None
        settle(self.replication.reverse, self._lock.raise_if_shutting_down)
        return review_switch(self.replication.reverse.destination, may_compact=True)

    def _cutover_conditions(self, options: CutoverOptions) -> list[Precondition]:
        return cutover_preconditions(self._state_file.state, self.replication, self.verification, options)

    def _preflight_conditions(self, options: CutoverOptions) -> list[Precondition]:
        replication = self.replication
        if replication is None or self._state_file.state is not State.FOLLOWING or replication.health.source_problems:
            return []  # Another precondition is unmet.
        # The root user of an interrupted cutover is no obstacle, because the next cutover removes the old fence first.
        fence = "none" if self._state_file.get("fence") else options.fence
        return preflight_conditions(Context(step="cutover", source=ClusterFacts(replication.source), fence=fence))

    def _forced_conditions(self, options: CutoverOptions) -> list[Precondition]:
        ready = state_condition(self._state_file.state, has_copy=self.replication is not None)
        if not ready.met:
            return [ready]
        source, is_assumed = self._fence.source, options.assume_source_lost
        return [ready, source_condition(self._state_file, source, self._listen_urls, is_assumed=is_assumed)]

    def _rollback_conditions(self, max_lag: int) -> list[Precondition]:
        return rollback_preconditions(self._state_file.state, self.replication, max_lag)

    def _wait_for_conditions(self, conditions: Callable[[], list[Precondition]]) -> None:
        """Wait up to SETTLE_SECONDS until the preconditions of an operation, such as a cutover, are met.

        ``conditions`` is a function that checks the preconditions. If waiting cannot fix an unmet precondition, the
        method returns immediately. The method raises no error for unmet preconditions.
        """
        if self.replication is None:
            return
        # Write the state file now, so that a disk error shows up as an unmet precondition.
        run_or_retry_later(SAVE_STATE, self._state_file.save, self._errors)
        self.replication.health.poll()
        deadline = time.monotonic() + SETTLE_SECONDS
        while all_blockers_transient(conditions()) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            self.replication.health.poll()

    # -- operations ---------------------------------------------------------------------------------------------------

    def cutover(self, options: CutoverOptions) -> dict[str, Any]:
        """Make the pyetcd member accept client writes in place of the source cluster, and return a report.

        Raises MigrateError in these cases:

        - The ``--fence`` method of blocking writes is unknown, or requires an option that is missing.
        - A precondition is not met (see ``plan_cutover``).
        - The previous cutover or rollback has not finished, or the process is shutting down.
        - A step of the cutover fails. The cutover is then undone.
        """
        fence, conditions = self._make_fence(options), partial(self._cutover_conditions, options)
        self._wait_for_conditions(conditions)
        if self.replication is not None and is_unavailable(self.replication.health.source_problems):
            require_all(conditions())  # the periodic tasks hold the lock while they wait for the source
        with self._lock.operation():
            require_all(conditions() + self._preflight_conditions(options))
            assert self.replication is not None  # otherwise a precondition would have failed
            if fence is None or self._fence.source.is_kine:
                hold = HoldFence(self.replication.member) if self.replication.forwards else None
                return cut_over_from_kine(self.replication, options, fence, hold)
            return Cutover(self.replication, options, fence).run()

    def forced_cutover(self, options: CutoverOptions) -> dict[str, Any]:
        """Let the pyetcd member accept client writes after the source cluster has been lost.

        Return a report that says which of the source cluster's writes the member may lack.

        Raises MigrateError in these cases:

        - The source cluster is still available.
        - The member has no complete copy of the data, or has already taken over from the source cluster.
        - The previous cutover or rollback has not finished, or the process is shutting down.
        - Replication from the source cluster does not stop in time.
        """
        require_all(self._forced_conditions(options))
        assert self.replication is not None  # otherwise a precondition would have failed
        return force_cutover(self.replication, options.bump_revision)

    def _make_fence(self, options: CutoverOptions) -> Fence | None:
        """Return the object that blocks writes to the source cluster, as selected by ``--fence``.

        Return None if the source runs kine (an etcd API layer on an SQL database) and kine does not support the
        ``--fence`` value. The cutover then only checks that clients have stopped writing.

        Raises MigrateError if the ``--fence`` value requires an option that is missing.
        """
        replication = self.replication
        forwarder = replication.member if replication is not None and replication.forwards else None
        if self._fence.source.is_kine and not can_fence_kine(options, forwards=forwarder is not None):
            return None
        wanted = options.fence, options.command, options.undo
        return make_fence(self._fence.source, self._state_file, *wanted, forwarder, self._lock.shutdown)

    def rollback(self, options: CutoverOptions) -> dict[str, Any]:
        """Roll back the migration so that the old cluster takes over again, and return a report of the rollback.

        Raises MigrateError in these cases:

        - A precondition is not met (see ``plan_rollback``).
        - The previous cutover or rollback has not finished, or the process is shutting down.
        - A step of the rollback fails. The old cluster then does not take over from this member.
        """
        conditions = partial(self._rollback_conditions, options.max_lag)
        self._wait_for_conditions(conditions)
        with self._lock.operation():
            require_all(conditions())
            assert self.replication is not None and self.replication.reverse is not None
            require_accepted(self._review(), options.accept_renumbering)
            return Rollback(self.replication, self.replication.reverse, options).run()

    def complete(self, unfence: bool) -> dict[str, Any]:
        """Complete the migration by stopping replication to the old cluster, and return a report for the user.

        This member keeps serving. If ``unfence`` is true, the method also unblocks writes to the old cluster.

        A forced cutover completes the migration by itself, and so does a cutover from kine (an etcd API layer on an SQL
        database). After either of those cutovers, the method only returns the report.

        Raises MigrateError in these cases:

        - No cutover has finished, or an earlier call to this method has completed the migration.
        - The previous cutover or rollback has not finished, or the process is shutting down.
        """
        with self._lock.operation():
            if self._state_file.state is State.DONE and "old_cluster" in self._state_file.get("cutover", {}):
                return self._completion_report()  # a forced or kine cutover has already completed the migration
            if self._state_file.state is not State.REVERSING:
                is_done = self._state_file.state is State.DONE
                reason = "The migration is already complete" if is_done else "A cutover must finish first"
                raise MigrateError(
                    f"cannot complete the migration in the state '{self._state_file.state.value}'. {reason}"
                )
            self._state_file.commit_state(State.DONE, next_ready=None)
            if self.replication is not None:
                self.replication.member.allow_member_add()
            self._lock.run_final_step(partial(self._end_reverse, unfence))
            return self._completion_report()

    def _completion_report(self) -> dict[str, Any]:
        fenced = self._state_file.get("fence") is not None
        return {"state": State.DONE.value, "source_fenced": fenced, "old_cluster": self._fence.describe_access()}

    def _end_reverse(self, unfence: bool) -> None:
        if self.replication is not None:
            if self.replication.reverse is not None:
                self.replication.reverse.stop()
            self.replication.member.delete(
                self._fence.migration_lock.key
            )  # the old cluster keeps its own copy of the migration lock
        self._fence.primary_lease.revoke(RESPONSE_TIMEOUT_SECONDS)
        if unfence:
            self._fence.remove()
        run_or_retry_later(SAVE_STATE, self._state_file.save, self._errors)
