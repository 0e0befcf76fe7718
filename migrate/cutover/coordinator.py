"""Run the cutover, the rollback or the final completion of a migration, after checking its preconditions."""

from __future__ import annotations

import time
from functools import partial
from typing import Any, Literal, NamedTuple, Protocol

from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import run_or_retry_later

from ..background_task_names import SAVE_STATE
from ..errors import MigrateError
from ..reverse.save_overwritten_values import describe_undone_writes
from ..state_file import StateFile
from ..states import State
from .fence_removal import ActiveFence
from .operation_mutex import OperationLock
from .options import CutoverOptions
from .preconditions import Precondition, all_blockers_transient, conditions_as_json, require_all

SETTLE_SECONDS = 3.0  # how long to wait for transient blockers to clear
POLL_SECONDS = 0.1
Switch = Literal["cutover", "rollback"]


class Inspection(NamedTuple):
    blockers: list[str]
    warnings: list[str]


class Target(Protocol):
    """The side to which a migration moves the clients: a local mirror or a remote cluster."""

    def steps(self, options: CutoverOptions) -> list[str]:
        """Return the steps of a cutover. Raises MigrateError if the options do not suit this target."""

    def poll_health(self) -> None: ...

    def conditions(self, switch: Switch, options: CutoverOptions) -> list[Precondition]:
        """Return the preconditions that are monitored. This method sends no request."""

    def inspect(self, switch: Switch, options: CutoverOptions) -> Inspection:
        """Run the checks that query the clusters. Checks that an unmet precondition prevents are left out."""

    def find_clients(self, fence: str) -> dict[str, Any]:
        """Observe the source for a few seconds, and return the fields ``warnings`` and ``usage`` of a dry run."""

    def switch(self, switch: Switch, options: CutoverOptions) -> dict[str, Any]:
        """Switch the primary, and return a report. After a failure, undo the steps and raise MigrateError."""

    def end_replication(self) -> None:
        """Make the target an ordinary cluster. Repeated calls are harmless."""


class CutoverCoordinator:
    """Checks the preconditions for a migration's cutover, rollback or completion, and runs that operation."""

    def __init__(
        self, target: Target, state_file: StateFile, fence: ActiveFence, lock: OperationLock, errors: ErrorTracker
    ) -> None:
        self.target = target
        self._state_file = state_file
        self._fence = fence
        self._lock = lock
        self._errors = errors

    def handle(self, switch: Switch, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the command ``cutover`` or ``rollback``, and return its report or its dry run.

        Raises MigrateError in these cases:

        - An option is invalid, or a precondition is not met.
        - The previous cutover or rollback has not finished, or the process is shutting down.
        - A step fails. The operation is then undone.
        """
        options = CutoverOptions.from_request(request)
        steps = {"steps": self.target.steps(options)} if switch == "cutover" else {}
        conditions = self._wait_for_conditions(switch, options)
        if request.get("dry_run"):
            blockers, warnings = self.target.inspect(switch, options)
            clients = self.target.find_clients(options.fence) if switch == "cutover" else {"warnings": []}
            conditions += [Precondition(False, text) for text in blockers]
            return {**steps, **conditions_as_json(conditions), **clients, "warnings": warnings + clients["warnings"]}
        require_all(conditions)  # The periodic tasks hold the lock while they wait for an unavailable cluster.
        with self._lock.operation():
            require_all(self.target.conditions(switch, options))
            blockers, warnings = self.target.inspect(switch, options)
            require_all([Precondition(False, text) for text in blockers])
            report = self.target.switch(switch, options)
        warnings = list(dict.fromkeys([*warnings, *report.get("warnings", ())]))
        return {**report, "warnings": warnings} if warnings else report

    def _wait_for_conditions(self, switch: Switch, options: CutoverOptions) -> list[Precondition]:
        """Return the preconditions, after waiting up to SETTLE_SECONDS if waiting can fix the unmet ones."""
        # Write the state file now, so that a disk error shows up as an unmet precondition.
        run_or_retry_later(SAVE_STATE, self._state_file.save, self._errors)
        self.target.poll_health()
        deadline = time.monotonic() + SETTLE_SECONDS
        while all_blockers_transient(found := self.target.conditions(switch, options)) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            self.target.poll_health()
        return found

    def complete(self, unfence: bool) -> dict[str, Any]:
        """Complete the migration by stopping replication to the old cluster, and return a report for the user.

        The target keeps serving. If ``unfence`` is true, the method also unblocks writes to the old cluster.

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
            self._lock.run_final_step(partial(self._end_reverse, unfence))
            return self._completion_report()

    def _completion_report(self) -> dict[str, Any]:
        fenced = self._state_file.get("fence") is not None
        report = {"state": State.DONE.value, "source_fenced": fenced, "old_cluster": self._fence.describe_access()}
        warnings = describe_undone_writes(self._state_file.get("foreign_writes", 0))
        return {**report, "warnings": warnings} if warnings else report

    def _end_reverse(self, unfence: bool) -> None:
        self.target.end_replication()
        if unfence:
            self._fence.remove()
        run_or_retry_later(SAVE_STATE, self._state_file.save, self._errors)
