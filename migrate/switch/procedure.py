"""Switch the primary. A rollback is a cutover with the sides exchanged.

The commit is one write of the state file. Before it, an error, an interrupt or a crash undoes the switch. After it,
every remaining step is retried until it succeeds.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from typing import Any

from pyetcd.command_line.plurals import pluralize
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, describe_error
from pyetcd.remote_cluster.supervised_thread import run_or_retry_later

from ..background_task_names import SAVE_STATE
from ..compare.diff import format_key
from ..engine.handover import name_keys
from ..errors import MigrateError
from ..fencing.pause import Pause
from ..fencing.user_changes import plan_changes
from ..formatting import capitalize_first
from ..state.operation_mutex import OperationLock
from ..state.states import State
from .options import CutoverOptions, Direction
from .route_checks import RoutePlan
from .routing import Router, proxy_problem_after_route
from .sides import Side
from .streams import Stream

SHORT_ROUND_SECONDS, SHRINKAGE = 0.25, 0.9
KINE_AFTERWARD = "a migration from kine has no rollback, and writes to kine never reach {target}. Stop kine"


class Switch:
    """One attempt to make ``new`` the primary in place of ``old``. ``stream`` replicates from ``old`` to ``new``."""

    def __init__(
        self,
        direction: Direction,
        old: Side,
        new: Side,
        stream: Stream,
        options: CutoverOptions,
        router: Router,
        plan: RoutePlan,
        lock: OperationLock,
    ) -> None:
        self.direction, self.old, self.new, self.stream, self.options = direction, old, new, stream, options
        self._router, self._plan, self._lock = router, plan, lock
        self._state_file, self._errors = router.state_file, router.errors
        self.pause = Pause(options.max_pause, lock, [*old.connections, *new.connections], stream.stall_reason)
        self.report: dict[str, Any] = {}
        self._warnings: list[str] = []
        self._users: dict[str, Any] = {}  # The entries of the state file that ``compare_users`` has found.
        self._failures: list[str] = []  # Why clients cannot work after the commit or the undo.

    def run(self) -> dict[str, Any]:
        """Return the report. Raises MigrateError if the switch was undone, or if clients cannot use the primary.

        The caller must hold the router's mutex from the creation of the route plan until this method returns.
        """
        self.old.require_open()
        with ExitStack() as logins:
            try:
                self._router.remember_proxy(self.options, self._plan)
                self._router.log_in(self.options, self.pause, logins)
                self.claim()
                self.prepare()
                self.protect_leases()
                self.pause.begin()
                self.hold()
                self.fence()
                self.drain()
                self.confirm()
                self.commit()
            except Exception as error:  # Undo after any error, because clients are waiting.
                spent = f" after {self.pause.milliseconds} ms" if self.pause.has_begun else ""
                self.undo()
                outcome = f"the {self.direction} failed and was undone{spent}, so {self.old.name} is still the primary"
                raise MigrateError(". ".join([f"{outcome}: {describe_error(error)}", *self._failures])) from error
            self.open()
            self.reverse()
            self.route()
            if "hold_ms" in self.report:
                self.report["hold_ms"] += self._router.wait_for_streams(self.pause.is_canceled)
        self.check_late_writes()
        self.finish()
        if problem := proxy_problem_after_route(self._state_file):
            self._failures.append(f"However, {problem}")
        if self._failures:
            outcome = f"the {self.direction} was committed, so {self.new.name} is the primary"
            raise MigrateError(". ".join([outcome, *self._failures]))
        return self.report

    # -- before the pause --------------------------------------------------------------------------------------------

    def claim(self) -> None:
        self._state_file.save(**self.old.recovery_record())
        if self.direction == "cutover":
            self.old.claim()

    def prepare(self) -> None:
        self.old.survey_leases(self.pause)  # This can be slow, so the stream catches up afterward.
        began = time.monotonic()
        self.stream.prepare(self.pause)
        self._warnings += self.old.read_passwords(self.stream.read_primary_auth, self.pause)
        self.compare_users()
        self.old.prepare(self.pause)
        self.reduce_lag(time.monotonic() - began)

    def compare_users(self) -> None:
        """Record the users at a cutover, and find their changes at a rollback."""
        if self.direction == "cutover":
            self._users = {"users": self.stream.read_standby_users()}
            return
        if self.stream.replicates_users:
            return
        try:
            auth, before = self.stream.read_users_if_enabled(self.pause.check), self._state_file.get("users")
            if before is None and auth.enabled:
                raise MigrateError("an earlier version of pyetcd did the cutover")
            if before is not None:
                source, fence = self.new.connections[0], self._state_file.get("fence", {})
                self._users = plan_changes(source, fence, before, auth, self._warnings.append)
        except EXPECTED_ERRORS as error:
            self.pause.check()
            self._warnings.append(
                f"The source does not get the changes to users, roles and passwords since the cutover: "
                f"{describe_error(error)}. Repeat any such change in the source"
            )

    def reduce_lag(self, seconds: float) -> None:
        """Wait for the writes of the last ``seconds``, and repeat that as long as each round is clearly shorter."""
        while seconds > SHORT_ROUND_SECONDS:
            began, revision = time.monotonic(), self.old.revision()
            while (spent := time.monotonic() - began) < seconds * SHRINKAGE and self.stream.position() < revision:
                self.pause.sleep(0.01)
            seconds = spent if spent < seconds * SHRINKAGE else 0.0

    def protect_leases(self) -> None:
        self.old.protect_leases(self.pause)

    # -- the pause ---------------------------------------------------------------------------------------------------

    def hold(self) -> None:
        self._router.hold(self.options, self._plan, self.pause)
        self.new.pause_forwarding(self.pause)  # Forwarded writes would look as if they bypassed the hold.
        if self.options.holds_clients:
            self._warnings += self.old.wait_until_clients_left(self.pause)

    def fence(self) -> None:
        self.pause.check()
        self.old.block_writes(self.pause)

    def drain(self) -> None:
        self.stream.catch_up(self.old.revision(), self.pause)

    def confirm(self) -> None:
        """Stop the stream at the last revision of the old primary, and make sure that no client writes there."""
        if self.old.watch_for_writes(self.stream.position(), self.pause):
            self.drain()
        while True:
            self.report = self.stream.hand_over(self.pause)
            if self.old.ends_at(self.stream.position()):
                return
            self.pause.check()
            self.stream.resume()  # A lease has expired in the meantime.
            self.protect_leases()
            self.drain()

    def commit(self) -> None:
        if self.direction == "cutover":
            self.old.check_claim()
        self.report |= self.old.describe_fence()
        if self._warnings:
            self.report["warnings"] = [*self.report.get("warnings", ()), *self._warnings]
        state, record = self.stream.next_state()
        if not self.old.can_follow:
            state, self.report["old_cluster"] = State.DONE, KINE_AFTERWARD.format(target=self.new.name)
        # From now on, the recovery after a crash must open the new primary instead of the old one.
        record |= dict.fromkeys(self.old.recovery_record()) | self.new.recovery_record() | self._users
        if self.old.may_get_late_writes:  # This remains in the status if the process ends during the check.
            self.report["late_writes_unchecked"] = True
        self.pause.check()
        self._state_file.commit_state(state, **record, **self._router.commit_record(), **self._saved_report())

    def undo(self) -> None:
        self.pause.restore_timeouts()
        self._failures += self.old.review_opening()
        self._apply_state(primary=self.old, standby=self.new)
        self.route()
        self._lock.run_final_step(self._resume)

    def _resume(self) -> None:
        self.stream.resume()
        if self._state_file.state is State.CUTTING_OVER:
            self._state_file.enter_state(State.FOLLOWING)

    # -- after the commit --------------------------------------------------------------------------------------------

    def open(self) -> None:
        self.pause.restore_timeouts()
        self.old.step_down()
        self._apply_state(primary=self.new, standby=self.old)

    def _apply_state(self, primary: Side, standby: Side) -> None:
        if problem := primary.apply_state():
            self._failures.append(
                f"No cluster accepts writes, because {primary.name} could not be opened: {problem}. The migration "
                "keeps trying while it runs. Fix the cause, and check 'pyetcd migrate status'"
            )
        self.report["pause_ms"] = self.pause.milliseconds
        if problem := standby.apply_state():
            warning = f"The fence of {standby.name} could not be removed yet, and its removal is retried: {problem}"
            self.report.setdefault("warnings", []).append(warning)

    def reverse(self) -> None:
        """Start the opposite stream. It renews the leases of the old primary, so it must not wait for a slow route."""
        if self.old.can_follow:
            self._lock.run_final_step(self.stream.reverse)

    def route(self) -> None:
        if problem := self._router.try_route():
            self._failures.append(capitalize_first(problem))
        elif self.options.holds_clients:
            self.report["hold_ms"] = self.pause.milliseconds

    def check_late_writes(self) -> None:
        keys, problem = self.old.find_late_writes(self.report["revision"])
        if not problem:
            self.report.pop("late_writes_unchecked", None)
        else:
            warning = f"Writes that {self.old.name} accepted after the cutover may have gone unnoticed: {problem}"
            self.report.setdefault("warnings", []).append(warning)
        if keys:
            self.report["late_keys"] = list(map(format_key, keys))
            self._failures.append(
                f"However, clients still wrote to {self.old.name}, so {self.new.name} lacks the last changes of "
                f"{pluralize(len(keys), 'key')}: {name_keys(keys)}. The field cutover.late_keys of 'pyetcd migrate "
                "status --json' lists them all. Stop those clients. Then repeat the changes, or discard "
                f"{self.new.name} and migrate again with another --data-dir"
            )

    def finish(self) -> None:
        if not self._failures:
            self._errors.log.info(f"mirror: {self.direction} finished; {self.stream.outcome}", **self.report)
        self._lock.run_in_background(self.stream.renew_remaining_leases)
        self.stream.complete_report(self.report)
        run_or_retry_later(SAVE_STATE, lambda: self._state_file.save(**self._saved_report()), self._errors)

    def _saved_report(self) -> dict[str, Any]:
        return {self.direction: {**self.report, "at": time.time()}}
