"""The last steps of ``pyetcd migrate start --once``.

These steps replicate the latest changes from the source cluster, verify the copied data, and leave an ordinary data
directory.
"""

from __future__ import annotations

import shutil
import time
from contextlib import suppress
from typing import Any

import grpc
from pyetcd.remote_cluster.endpoint_selection import connect

from ...errors import MigrateError
from ...state.state_file import StateFile
from ...state.states import State
from .migration import Migration
from .replication_direction import Replication
from .status import summarize_data

POLL_SECONDS = 0.02
NO_PROGRESS_SECONDS = 20.0


def verify_and_detach(migration: Migration) -> dict[str, Any]:
    """Finish a one-time copy by catching up with the source and verifying the copied data.

    If the verification passes, the function marks the migration as complete. Return a summary of the copied data in
    either case. The summary's ``verify`` field holds the verification result.

    Raises MigrateError if replication has not started or the verification cannot finish. A failed request to the source
    raises MigrateError or grpc.RpcError.
    """
    migration.wait_until_serving()
    replication = migration.replication
    if replication is None:
        raise MigrateError(
            "cannot verify the copy, because replication has not started (the state of the migration is "
            f"'{migration.state_file.state.value}')"
        )
    if not migration.progress.cumulative:  # An earlier run made the copy, so the state of the source is unknown.
        connect(migration.source, migration.options.first_contact_seconds or NO_PROGRESS_SECONDS, without_quorum=True)
    with suppress(grpc.RpcError):  # The verification reports a source that rejects requests.
        migration.preparer.checks.run_once()
    if migration.source.has_quorum:
        _catch_up(replication)
    outcome = migration.verify({"restart": True})
    with replication.lock.operation():
        replication.replicator.stop()
        summary = {**summarize_data(replication.member), "has_quorum": migration.source.has_quorum, "verify": outcome}
        if outcome["passed"]:
            migration.state_file.commit_state(State.DONE)
    return summary


def _catch_up(replication: Replication) -> None:
    """Wait until the local member reaches the source cluster's current revision.

    Raises MigrateError if replication stalls.
    """
    member, wanted = replication.member, replication.source.revision()
    reached, deadline = -1, 0.0
    while member.revision < wanted:
        replication.lock.raise_if_shutting_down()
        if failure := replication.replicator.resync.failure:
            raise failure
        # If the source has compacted the next revision, a new copy is in progress, and the process then restarts.
        if member.revision > reached or replication.state_file.state is State.COPYING:
            reached, deadline = member.revision, time.monotonic() + NO_PROGRESS_SECONDS
        elif time.monotonic() > deadline:
            why = replication.errors.last or "the source is not sending the remaining changes"
            raise MigrateError(f"the copy is stalled at revision {reached}, but it must reach revision {wanted}: {why}")
        time.sleep(POLL_SECONDS)


def check_can_copy_once(state_file: StateFile) -> None:
    """Raise MigrateError if ``--once`` cannot be used because the migration has already begun a cutover.

    Continuing or undoing a cutover modifies the source cluster, and ``--once`` must never modify that cluster.
    """
    if state_file.state in (State.CUTTING_OVER, State.REVERSING) or state_file.get("fence") or state_file.get("claim"):
        raise MigrateError(
            f"cannot use --once, because the migration in {state_file.data_dir} has begun a cutover. Resume that "
            "migration without --once, or choose another --data-dir"
        )


def remove_migration_state(state_file: StateFile) -> None:
    """Delete the migration's state files, so that only an ordinary data directory remains.

    If the migration has had a cutover, the function deletes nothing.
    """
    # After a cutover, replaced.jsonl may hold the only copy of some user data. That file saves the values that clients
    # wrote directly to the old cluster and that replication then overwrote.
    if state_file.get("cutover") is None:
        shutil.rmtree(state_file.state_dir, ignore_errors=True)
