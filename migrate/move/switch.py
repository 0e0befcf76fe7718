"""Switch the primary of a move. A cutover and a rollback have the same steps, with the clusters exchanged.

1. Block writes to the primary.
2. Wait until the other cluster has every change, and prepare that cluster for the clients.
3. Commit by saving the new state. Until then, an error or a crash undoes the switch.
4. Open the new primary, and replicate in the other direction.
"""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any

import grpc
from pyetcd.remote_cluster.client import RETRY_SECONDS
from pyetcd.remote_cluster.recent_errors import describe_error

from ..background_task_names import SAVE_STATE, UNFENCE
from ..cutover.coordinator import Switch
from ..cutover.cutover import pause_exceeded
from ..cutover.fences import Fence, make_fence
from ..cutover.kine_cutover import POLL_SECONDS, QUIET_SECONDS, STILL_WRITING
from ..cutover.options import CutoverOptions
from ..errors import MigrateError
from ..reverse.engine import Engine
from ..reverse.handover import describe_foreign_keys, hand_over, require_accepted, review_switch, settle
from ..reverse.leases import renew_leases
from ..reverse.new_target import starting_state
from ..states import State
from .link import Link
from .verification import compare_history

KINE_AFTERWARD = "a move from kine has no rollback, and writes to kine never reach the target. Stop kine"


def primary_fence(link: Link, options: CutoverOptions) -> Fence | None:
    """Return the fence for the primary, or None if the operator must have stopped the clients."""
    side = link.primary
    if options.fence == "none" or (side.client.is_kine and options.fence != "command"):
        return None
    wanted = options.fence, options.command, options.undo
    return make_fence(side.client, side.fence.state_file, *wanted, shutdown=link.lock.shutdown)


def may_compact(link: Link, options: CutoverOptions) -> bool:
    return not link.options.prefix or options.allow_shared_compaction or link.options.allow_shared_compaction


class PrimarySwitch:
    """One attempt of a cutover or a rollback."""

    def __init__(self, link: Link, engine: Engine, name: Switch, options: CutoverOptions) -> None:
        self._link = link
        self._engine = engine
        self._name = name
        self._options = options
        self._old, self._new = link.primary, link.standby
        self._fence = primary_fence(link, options)
        self._began = 0.0

    def run(self) -> dict[str, Any]:
        link = self._link
        link.update_fences()  # The state file has room for only one fence of each cluster.
        try:
            hashes = self._prepare()
            self._began = time.monotonic()
            self._set_timeout(self._options.max_pause / 4)  # One lost response must not use up the entire pause.
            if self._fence is not None:
                self._fence.block_writes()
            report = {**self._drain(), "hash": hashes, "fence": self._options.fence if self._fence else "none"}
            self._commit(report)
        except Exception as error:  # Undo after any error, because clients are waiting.
            self._set_timeout(RETRY_SECONDS)
            link.lock.run_final_step(self._undo)
            raise MigrateError(
                f"the {self._name} failed and was undone, so the {self._old.name} is still the primary: "
                f"{describe_error(error)}"
            ) from error
        self._set_timeout(RETRY_SECONDS)
        link.errors.attempt(UNFENCE, link.update_fences)
        report["pause_ms"] = round((time.monotonic() - self._began) * 1000)
        if link.state_file.state is not State.DONE:
            link.lock.run_final_step(link.replicate)
        link.lock.run_final_step(self._engine.destination.leases.renew_long_leases)
        link.errors.log.info(f"mirror: {self._name} finished; the {self._new.name} is the primary", **report)
        link.errors.attempt(SAVE_STATE, lambda: link.state_file.save(**self._as_saved(report)))
        if problem := link.errors.stall_reason(UNFENCE):
            report["warnings"].append(f"A fence could not be removed yet, and its removal is retried: {problem}")
        return {**report, "old_cluster": link.source.fence.describe_access()}

    def _prepare(self) -> dict[str, Any]:
        """Run the steps that need no write pause, and return the comparison of the hashes."""
        link, old = self._link, self._old
        # In lockstep, each later transaction is checked by its revision number.
        hashes = compare_history(link, self._engine, self._engine.position)
        if hashes["equal"] is False:
            raise MigrateError(
                f"the clusters have different hashes at revision {hashes['revision']}; run 'pyetcd migrate compare' "
                "to find the differences"
            )
        for side in (old, self._new):  # After a crash, another command must be able to open either cluster.
            side.fence.state_file.save(**side.fence.recovery_record())
        if old.client.is_kine:
            self._wait_until_quiet()
        elif self._name == "cutover":
            link.state_file.enter_state(State.CUTTING_OVER, claim=old.fence.migration_lock.new_value())
            old.fence.migration_lock.acquire()
        if self._fence is not None:
            self._fence.prepare()
        settle(self._engine, link.lock.raise_if_shutting_down, old.client.revision())  # This shortens the pause.
        if not old.client.is_kine:
            with suppress(grpc.RpcError):  # No lease should expire before replication renews it from the other side.
                renew_leases(old.client, self._engine.destination.leases.short_leases(), timeout=1.0)
        return {**hashes, "taken": "before the fence"}

    def _wait_until_quiet(self) -> None:
        lag = self._link.origin.lag
        written_at = lag.written_at
        while self._fence is None and time.monotonic() < written_at + QUIET_SECONDS:
            self._link.lock.raise_if_shutting_down()
            time.sleep(POLL_SECONDS)
            if lag.written_at != written_at:
                raise MigrateError(STILL_WRITING)

    def _drain(self) -> dict[str, Any]:
        engine, compacts = self._engine, may_compact(self._link, self._options)
        engine.catch_up(self._old.client.revision(), self._check_deadline)
        leases = hand_over(engine, self._check_deadline, may_compact=compacts)
        review = review_switch(engine.destination, may_compact=compacts)
        require_accepted(review, self._options.accept_renumbering)
        if self._name == "cutover" and (problems := describe_foreign_keys(engine.destination)):
            raise MigrateError(problems[0])
        self._require_unchanged()
        self._check_deadline()
        warnings = review.notices(self._options.accept_renumbering)
        return {"revision": engine.position, "lockstep": engine.lockstep, "leases": leases, "warnings": warnings}

    def _require_unchanged(self) -> None:
        """Raise MigrateError if a key of the move has changed after the last replicated revision."""
        seen, now = self._engine.position, self._old.client.revision()
        while seen < now:
            self._check_deadline()
            for seen, changes in self._link.origin.changes(seen):  # noqa: B020
                if changes:
                    raise MigrateError(
                        f"the {self._old.name} changed at revision {seen} while writes should have been blocked. Stop "
                        "the clients that write to it, or choose a --fence value that blocks their writes"
                    )

    def _commit(self, report: dict[str, Any]) -> None:
        destination = self._engine.destination
        revisions = destination.ownership.revision, destination.position
        record: dict[str, Any] = dict(
            starting_state(*revisions, destination.leases.shortest_first(), lockstep=destination.lockstep)
        )
        if self._old.client.is_kine:
            state, report["old_cluster"] = State.DONE, KINE_AFTERWARD
        else:
            state = State.REVERSING if self._name == "cutover" else State.FOLLOWING
        record["closed" if self._name == "cutover" else "target_closed"] = None
        self._link.state_file.commit_state(state, **record, **self._as_saved(report))

    def _as_saved(self, report: dict[str, Any]) -> dict[str, Any]:
        return {self._name: {**report, "at": time.time()}}

    def _undo(self) -> None:
        link = self._link
        link.errors.attempt(UNFENCE, link.update_fences)
        if link.state_file.state is State.CUTTING_OVER:
            link.state_file.enter_state(State.FOLLOWING)
        self._engine.stop()
        link.replicate()

    def _set_timeout(self, seconds: float) -> None:
        for side in (self._old, self._new):
            side.client.retry_timeout = seconds
            self._link.lock.shorten_timeout(side.client)

    def _check_deadline(self) -> None:
        self._link.lock.raise_if_shutting_down()
        if time.monotonic() - self._began > self._options.max_pause:
            raise pause_exceeded(self._options.max_pause, self._engine.stall_reason)
