"""Run the operator's commands that hold the clients and route them to the primary.

The state file has the entry "pending_route" from before the hold until a route has succeeded. Whoever finds that entry
routes the clients to the primary that the same file names, so an undo and a crash need no logic of their own.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from threading import RLock
from typing import Any

from pyetcd.remote_cluster.recent_errors import ErrorTracker, describe_error
from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ..background_task_names import ROUTE, SAVE_STATE
from ..errors import MigrateError
from ..fencing.pause import Pause
from ..fencing.run_fence_command import run_command
from ..state.state_file import StateFile
from ..state.states import PRIMARY_STATES, Routing
from .options import CutoverOptions

ROUTE_SECONDS = 30.0
GRACE_SECONDS = 3.0  # How long a command may continue after an interrupt.
RETRY_SECONDS = 1.0


class Router:
    """A switch holds ``mutex``, so that no retry releases the clients early."""

    def __init__(self, state_file: StateFile, errors: ErrorTracker) -> None:
        self.state_file = state_file
        self.errors = errors
        self.mutex = RLock()
        self._routed: Routing | None = None  # A finished route whose entry could not be deleted yet.

    @property
    def is_pending(self) -> bool:
        return self.state_file.get("pending_route") is not None

    def with_saved_commands(self, options: CutoverOptions) -> CutoverOptions:
        """Return the options with the commands of the last switch, unless the options have a route of their own."""
        saved: Routing | None = self.state_file.get("pending_route") or self.state_file.get("routing")
        if options.hold_command and not options.route_command:
            raise MigrateError("--hold-command requires --route-command, which lets the held clients continue")
        if options.route_command or saved is None:
            return options
        return replace(
            options,
            hold_command=saved["hold_command"],
            route_command=saved["route_command"],
            directory=saved["directory"],
        )

    def hold(self, options: CutoverOptions, source: Sequence[str], target: Sequence[str], pause: Pause) -> None:
        if not options.route_command:
            return
        routing = Routing(
            hold_command=options.hold_command,
            route_command=options.route_command,
            directory=options.directory or os.getcwd(),
            source=list(source),
            target=list(target),
        )
        self.state_file.save(pending_route=routing)
        if options.hold_command:
            try:
                self._run(routing, options.hold_command, pause.remaining, pause.is_canceled)
            except MigrateError as error:
                limit = " to finish within --max-pause" if pause.remaining < 0 else ""
                raise MigrateError(f"--hold-command failed{limit}: {error}") from None

    def commit_record(self) -> dict[str, Any]:
        return {"routing": self.state_file.get("pending_route")}

    def correct_route(self, options: CutoverOptions) -> None:
        """Replace a route command that keeps failing, and run the new one. Raises MigrateError."""
        with self.mutex:
            saved = self.state_file.get("routing")
            failed = self.state_file.get("pending_route") or saved
            routing: Routing = failed.copy()
            routing["hold_command"] = options.hold_command or routing["hold_command"]
            routing["route_command"] = options.route_command
            routing["directory"] = options.directory or routing["directory"]
            self.state_file.save(routing=routing if failed == saved else saved, pending_route=routing)
            if problem := self.try_route():
                raise MigrateError(problem)

    def release_after_refusal(self, options: CutoverOptions) -> str:
        """Use the corrected route command of a refused switch for clients that are still held. Return the outcome."""
        with self.mutex:
            failed = self.state_file.get("pending_route")
            if failed is None or options.route_command in ("", failed["route_command"]):
                return ""
            try:
                self.correct_route(options)
            except MigrateError as error:
                return f"In addition, {error}"
            return f"The new --route-command has routed the clients to the current primary ({self._primary(failed)})"

    def try_route(self) -> str:
        """Route the clients if that is due, and return the reason for a failure, or ""."""
        self.errors.attempt(ROUTE, self._route)
        return self.errors.stall_reason(ROUTE)

    def retries(self) -> SupervisedThread:
        return SupervisedThread(
            ROUTE, self._route, self.errors, interval=RETRY_SECONDS, on_failure=lambda _: RETRY_SECONDS
        )

    def _route(self) -> None:
        with self.mutex:
            if (routing := self.state_file.get("pending_route")) is None:
                return
            try:
                if routing is not self._routed:
                    self._run(routing, routing["route_command"], ROUTE_SECONDS)
            except (MigrateError, OSError) as error:
                raise MigrateError(
                    f"the clients are not routed to the primary ({self._primary(routing)}), because --route-command "
                    f"failed: {describe_error(error)}. The route is retried. Fix the cause, or repeat the last cutover "
                    "or rollback with another --route-command"
                ) from None
            self._routed = routing
            self.errors.attempt(SAVE_STATE, lambda: self.state_file.save(pending_route=None))

    def _primary(self, routing: Routing) -> str:
        return ",".join(routing["target"] if self.state_file.state in PRIMARY_STATES else routing["source"])

    def _run(
        self, routing: Routing, command: str, seconds: float, is_canceled: Callable[[], bool] = lambda: False
    ) -> None:
        run_command(
            command,
            {**os.environ, "PYETCD_PRIMARY": self._primary(routing)},
            seconds,
            is_canceled,
            GRACE_SECONDS,
            directory=routing["directory"] if os.path.isdir(routing["directory"]) else None,
            pid_file=self.state_file.state_dir / "command.pid",
        )
