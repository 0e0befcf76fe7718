"""Contacts the migration process that belongs to a data directory.

The process may be running, may be restarting, or may have been killed.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyetcd.migrate.control_socket import NotRunning, RequestInterrupted, ask
from pyetcd.migrate.cutover.fence_recovery import leftover_fence_message, unfence_source
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.journal import Journal
from pyetcd.migrate.states import State

START_SECONDS = 60.0  # The maximum wait for a response from the process that holds the directory.
PAUSE_SECONDS = 0.05
PendingRequest = Callable[[], dict[str, Any]]


def send_with_retry(data_dir: Path, verb: str, timeout: float | None = None, **arguments: Any) -> dict[str, Any]:
    """Send a request to the migration process, and return its response.

    Raises the same errors as ``retry_while_starting``.
    """
    once = verb in ("cutover", "rollback") or "complete" in arguments
    return retry_while_starting(data_dir, lambda: ask(data_dir, verb, timeout, **arguments), once=once)


def retry_while_starting(data_dir: Path, request: PendingRequest, *, once: bool = False) -> dict[str, Any]:
    """Call ``request`` and return its result. Retry while the migration process restarts to load a new copy of the
    data.

    If ``once`` is true, an interrupted request is not repeated. Raises NotRunning if no process is going to respond.
    """
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            return request()
        except NotRunning as problem:
            if (
                (once and isinstance(problem, RequestInterrupted))
                or time.monotonic() > deadline
                or not _is_starting(data_dir)
            ):
                raise
        time.sleep(PAUSE_SECONDS)


def _is_starting(data_dir: Path) -> bool:
    """Return whether another process has locked the data directory of an unfinished migration, and will therefore
    respond.
    """
    from pyetcd.storage.directory import lock_holder

    try:
        in_progress = Journal(data_dir).state not in (State.PLANNED, State.DONE)
        return in_progress and lock_holder(str(data_dir)) not in (0, os.getpid())
    except (OSError, MigrateError):
        return False


def remove_leftover_fence(data_dir: Path) -> None:
    """Remove a fence (a block on writes) that a killed cutover or rollback left in place, and report this on standard
    error.

    The function does nothing if the migration is running, because that process removes the fence itself.
    """
    try:
        if not leftover_fence_message(Journal(data_dir)):
            return
    except MigrateError:  # The subcommand reports the error itself.
        return
    from pyetcd.cli.migrate.config import lock_data_dir
    from pyetcd.operations.logs.logger import Logger, LogOutput
    from pyetcd.server.datadir.contents import MIGRATED

    try:
        lock_fd = lock_data_dir(str(data_dir), MIGRATED)
    except MigrateError:
        return
    try:
        journal = Journal(data_dir)  # Read the state again, now that the directory is locked.
        if closed := leftover_fence_message(journal):
            print(f"Warning: {closed}; removing the fence", file=sys.stderr, flush=True)
            problem = unfence_source(journal, Logger(LogOutput(())))
            print(
                f"Warning: failed to remove the fence: {problem}" if problem else "The fence has been removed",
                file=sys.stderr,
            )
    finally:
        os.close(lock_fd)
