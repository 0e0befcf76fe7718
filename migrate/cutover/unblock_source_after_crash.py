"""Unblock writes to the source cluster after a killed migration process has left them blocked.

The next ``pyetcd migrate`` command on the same data directory uses this module. The module reads from the state file
how the writes were blocked.

The caller must hold the lock on the data directory, which proves that no migration process is running. A running
migration process unblocks the source itself.
"""

from __future__ import annotations

from pyetcd.remote_cluster.client import Access, ClusterClient
from pyetcd.remote_cluster.recent_errors import ErrorTracker, Log, describe_error

from ..journal import Journal
from ..options import Options
from ..states import PRIMARY_STATES, State
from ..ui.formatting import format_time

UNFENCE_TIMEOUT_SECONDS = 5.0  # short, because a user is waiting for the command


def leftover_fence_message(journal: Journal) -> str:
    """Return a message if an interrupted cutover or rollback may still block writes to the source, or else ""."""
    if journal.state in PRIMARY_STATES or (journal.get("fence") is None and journal.get("claim") is None):
        return ""
    closed = journal.get("closed") or {}
    source = ",".join(closed.get("endpoints") or journal.get("source") or ["of this migration"])
    since = f" at {format_time(closed['since'])}" if closed else ""
    return f"writes to the source {source} may still be blocked after an interrupted cutover or rollback{since}"


def unfence_source(journal: Journal, log: Log) -> str:
    """Unblock writes to the source. Return "" on success, or the reason for the failure."""
    closed = journal.get("closed") or {}
    source = ClusterClient(closed.get("endpoints") or journal.get("source"), Access(**closed.get("access", {})))
    source.patience = UNFENCE_TIMEOUT_SECONDS
    try:
        _unfence(journal, source, log)
    except Exception as error:  # after any error, the command continues with its own task
        return describe_error(error)
    finally:
        source.close()
    return ""


def _unfence(journal: Journal, source: ClusterClient, log: Log) -> None:
    from pyetcd.remote_cluster.cluster_identity import (
        ClusterIdentity,  # imported lazily, because most commands find no fence
    )

    from .fence_removal import ActiveFence

    options = Options(endpoints=(), data_dir=journal.data_dir)
    active_fence = ActiveFence(options, source, journal, ErrorTracker(log))
    ClusterIdentity(source, journal, "cluster", active_fence.claim.is_held_at, lambda: "Check --from")
    active_fence.lower()
    if journal.state is State.CUTTING_OVER:
        journal.enter(State.FOLLOWING)
