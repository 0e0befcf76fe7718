"""Unblock writes to the source cluster after a killed migration process has left them blocked.

The next ``pyetcd migrate`` command on the same data directory uses this module. The state file records how the
writes were blocked.

The caller must hold the lock on the data directory, which proves that no migration process is running. A running
migration process unblocks the source itself.
"""

from __future__ import annotations

from pyetcd.remote_cluster.client import AccessSettings, ClusterClient
from pyetcd.remote_cluster.recent_errors import ErrorTracker, Log, describe_error

from ..formatting import format_time
from ..state.options import MigrationOptions
from ..state.state_file import StateFile
from ..state.states import PRIMARY_STATES, State

UNFENCE_TIMEOUT_SECONDS = 5.0  # short, because a user is waiting for the command


def leftover_fence_message(state_file: StateFile) -> str:
    """Return a warning if writes to the source cluster may still be blocked, or "" if they are not.

    Writes can remain blocked after a cutover or a rollback is interrupted.
    """
    if state_file.state in PRIMARY_STATES or (state_file.get("fence") is None and state_file.get("claim") is None):
        return ""
    closed = state_file.get("closed") or {}
    source = ",".join(closed.get("endpoints") or state_file.get("source") or ["of this migration"])
    since = f" at {format_time(closed['since'])}" if closed else ""
    return (
        f"writes to the {state_file.side} {source} may still be blocked after an interrupted cutover or rollback{since}"
    )


def unfence_source(state_file: StateFile, log: Log) -> str:
    """Unblock writes to the source cluster.

    Return "" on success, or an error message on failure.
    """
    closed = state_file.get("closed") or {}
    source = ClusterClient(
        closed.get("endpoints") or state_file.get("source"), AccessSettings(**closed.get("access", {}))
    )
    source.retry_timeout = UNFENCE_TIMEOUT_SECONDS
    try:
        _unfence(state_file, source, log)
    except Exception as error:  # after any error, the command continues with its own task
        return describe_error(error)
    finally:
        source.close()
    return ""


def _unfence(state_file: StateFile, source: ClusterClient, log: Log) -> None:
    from pyetcd.remote_cluster.cluster_identity import (
        ClusterIdentity,  # imported lazily, because most commands find no fence
    )

    from .fence_removal import ActiveFence

    options = MigrationOptions(endpoints=(), data_dir=state_file.data_dir)
    active_fence = ActiveFence(options, source, state_file, ErrorTracker(log))
    ClusterIdentity(source, state_file, "cluster", active_fence.migration_lock.is_held_at, lambda: "Check --from")
    active_fence.remove()
    if state_file.state is State.CUTTING_OVER:
        state_file.enter_state(State.FOLLOWING)
