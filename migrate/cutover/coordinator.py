"""Check the preconditions of a cutover, a rollback or a completion, and then execute it."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any

from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import until_done

from ..compare.verify import Verification
from ..components import JOURNAL
from ..errors import MigrateError
from ..journal import Journal
from ..plan import cutover_steps
from ..replication import Replication
from ..states import State
from .active_fence import ActiveFence
from .cutover import Cutover
from .fences import RESPONSE_TIMEOUT_SECONDS, Fence, make_fence
from .operation_lock import OperationLock
from .options import CutoverOptions
from .preconditions import (
    Condition,
    all_blockers_transient,
    cutover_preconditions,
    list_blockers,
    rollback_preconditions,
)
from .rollback import Rollback

SETTLE_SECONDS = 3.0  # how long to wait for transient blockers to clear
POLL_SECONDS = 0.1
MAX_LAG = 1000  # revisions


class CutoverCoordinator:
    """Checks and runs the cutover, the rollback and the completion of a migration.

    ``replication`` and ``verification`` are None until the member serves.
    """

    def __init__(self, journal: Journal, fence: ActiveFence, lock: OperationLock, troubles: ErrorTracker) -> None:
        self.replication: Replication | None = None
        self.verification: Verification | None = None
        self._journal = journal
        self._fence = fence
        self._lock = lock
        self._errors = troubles

    # -- preconditions ------------------------------------------------------------------------------------------------

    def plan_cutover(self, options: CutoverOptions, *, poll: bool = False) -> dict[str, Any]:
        """Return the steps and blockers of a cutover. With ``poll``, refresh the clusters' health first."""
        self._make_fence(options)
        if poll:
            self._wait_for_conditions(partial(self._before_cutover, options))
        return {"steps": cutover_steps(options.fence), **_to_json(self._before_cutover(options))}

    def plan_rollback(self, max_lag: int = MAX_LAG, *, poll: bool = False) -> dict[str, Any]:
        """Return the blockers of a rollback. With ``poll``, refresh the clusters' health first."""
        if poll:
            self._wait_for_conditions(partial(self._before_rollback, max_lag))
        return _to_json(self._before_rollback(max_lag))

    def _before_cutover(self, options: CutoverOptions) -> list[Condition]:
        return cutover_preconditions(self._journal.state, self.replication, self.verification, options)

    def _before_rollback(self, max_lag: int) -> list[Condition]:
        return rollback_preconditions(self._journal.state, self.replication, max_lag)

    def _wait_for_conditions(self, conditions: Callable[[], list[Condition]]) -> None:
        """Poll both clusters and test a write to the state file. Wait up to SETTLE_SECONDS for transient blockers."""
        if self.replication is None:
            return
        until_done(JOURNAL, self._journal.note, self._errors)
        self.replication.health.poll()
        deadline = time.monotonic() + SETTLE_SECONDS
        while all_blockers_transient(conditions()) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            self.replication.health.poll()

    # -- operations ---------------------------------------------------------------------------------------------------

    def cutover(self, options: CutoverOptions) -> dict[str, Any]:
        """Cut over and return the report. Raises MigrateError."""
        fence, conditions = self._make_fence(options), partial(self._before_cutover, options)
        self._wait_for_conditions(conditions)
        with self._lock.switching():
            _require_all(conditions())
            assert self.replication is not None  # otherwise a precondition would have failed
            return Cutover(self.replication, options, fence).run()

    def _make_fence(self, options: CutoverOptions) -> Fence:
        """Return the fence (the method of blocking writes to the source) that ``options`` selects.

        Raises MigrateError if that fence is not available.
        """
        replication = self.replication
        forwarder = replication.member if replication is not None and replication.forwards else None
        wanted = options.fence, options.command, options.undo
        return make_fence(self._fence.source, self._journal, *wanted, forwarder, self._lock.ending)

    def rollback(self, max_lag: int = MAX_LAG, max_pause: float = 10.0) -> dict[str, Any]:
        """Roll back and return the report. Raises MigrateError."""
        conditions = partial(self._before_rollback, max_lag)
        self._wait_for_conditions(conditions)
        with self._lock.switching():
            _require_all(conditions())
            assert self.replication is not None and self.replication.reverse is not None
            return Rollback(self.replication, self.replication.reverse, max_lag, max_pause).run()

    def complete(self, unfence: bool) -> dict[str, Any]:
        """Finalize the migration. This member keeps serving. Raises MigrateError."""
        with self._lock.switching():
            if self._journal.state is not State.REVERSING:
                raise MigrateError(
                    f"cannot complete the migration in the state '{self._journal.state.value}'; completion is "
                    "possible only once, after the cutover"
                )
            self._journal.decide(State.DONE, next_ready=None)
            if self.replication is not None:
                self.replication.member.admit_others()
            self._lock.finish(partial(self._end_reverse, unfence))
            fenced = self._journal.get("fence") is not None
            return {"state": State.DONE.value, "source_fenced": fenced, "old_cluster": self._fence.describe_access()}

    def _end_reverse(self, unfence: bool) -> None:
        if self.replication is not None:
            if self.replication.reverse is not None:
                self.replication.reverse.stop()
            self.replication.member.delete(
                self._fence.claim.key
            )  # the old cluster keeps its own copy of the migration lock
        self._fence.presence.end(RESPONSE_TIMEOUT_SECONDS)
        if unfence:
            self._fence.lower()
        until_done(JOURNAL, self._journal.note, self._errors)


def _to_json(found: list[Condition]) -> dict[str, Any]:
    return {"conditions": [{"met": each.met, "text": each.text} for each in found], "obstacles": list_blockers(found)}


def _require_all(found: list[Condition]) -> None:
    if reasons := list_blockers(found):
        raise MigrateError("; ".join(reasons))
