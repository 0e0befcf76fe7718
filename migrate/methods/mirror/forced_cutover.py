"""The forced cutover, which makes the new member accept writes after the source cluster has been lost.

With this operation, the new member can serve as a disaster recovery standby. A forced cutover does not block writes to
the source cluster. It completes the migration immediately, because there is no cluster to roll back to.
"""

from __future__ import annotations

import time
from typing import Any

from pyetcd.pb.mirror_pb2 import MirrorRequest
from pyetcd.remote_cluster.client import RETRY_SECONDS

from ...errors import MigrateError
from ...formatting import format_count, format_past
from ...mirror_interface import MirrorMember
from ...state.operation_mutex import OperationLock
from ...state.state_file import StateFile
from ...state.states import PRIMARY_STATES, State
from ...switch.preconditions import Precondition
from .replication_direction import Replication

LOST_SOURCE_SECONDS = 0.2  # The request timeout once the source is known to be lost, so that periodic tasks end soon.
STEPS = (
    "ask every known member of the source, and check that the source is down or has lost its quorum",
    "stop replicating from the source",
    "complete the migration; no rollback is possible afterward",
    "make the mirror the primary: start accepting writes, and restart every lease with its full TTL",
)
OLD_CLUSTER = (
    "abandoned and not fenced: nothing blocks writes to the old cluster. Do not start the old members again, because "
    "they would accept writes that never reach the new member"
)


def promote(
    member: MirrorMember, state_file: StateFile, report: dict[str, Any], lock: OperationLock | None = None
) -> None:
    """Mark the migration as complete, and enable writes on the new pyetcd server (``member``).

    The caller must stop replication first. The function saves ``report`` in the state file, and from then on the
    cutover cannot be undone.

    Enabling writes can fail. If ``lock`` is given, ``lock.run_final_step`` retries that step in the background. If
    ``lock`` is None, the function raises the error.
    """

    def accept_writes() -> None:
        member.allow_member_add()
        member.accept_writes({})

    if revision := report.get("bumped_revision"):
        state_file.save(moved_in=None)  # After a crash, replication must not resume from an invented revision.
        member.set_suspended("the mirror is being promoted; try again")  # Watches reconnect and see the compaction.
        member.apply_changes([MirrorRequest(revision=revision).SerializeToString()])
        member.compact(revision)
    state_file.commit_state(State.DONE, cutover={**report, "at": time.time()}, next_ready=None, suspended=None)
    if lock is None:
        accept_writes()
    else:
        lock.run_final_step(accept_writes)


def state_condition(state: State, *, has_copy: bool) -> Precondition:
    """Check whether the migration's state allows a cutover, and return the result.

    The new pyetcd server must have a complete copy of the source cluster's data, and must not have taken over yet.
    """
    if state is State.DONE:
        return Precondition(False, "the migration is already complete, and this member is the primary")
    if state in PRIMARY_STATES:
        advice = "run 'pyetcd migrate stop --complete' to stop replicating to the old cluster"
        return Precondition(False, f"this member is already the primary; {advice}")
    if not has_copy:
        return Precondition(
            False, f"the mirror does not have a complete copy of the source (the state is '{state.value}')"
        )
    return Precondition(True, "the mirror has a complete copy of the source")


def loss_report(
    state_file: StateFile, revision: int, source_revision: int = 0, synced_at: float = 0.0, bump: int = 0
) -> dict[str, Any]:
    """Build the report of a forced cutover.

    The report's ``warnings`` field says which writes may have been lost.

    Args:
        state_file: The migration's state file. If the file has a newer value for ``source_revision`` or ``synced_at``,
            the report uses that value.
        revision: The pyetcd member's revision.
        source_revision: The source cluster's last known revision.
        synced_at: The Unix time at which the pyetcd member was last in sync with the source cluster.
        bump: The value of --bump-revision.
    """
    source_revision = max(revision, source_revision, (state_file.get("cluster") or {}).get("revision", 0))
    synced_at = max(synced_at, state_file.get("synced_at", 0.0))
    warnings = [f"The mirror has revision {revision}. It lacks any writes that the source accepted after that revision"]
    if source_revision > revision:
        lost = format_count(source_revision - revision, "revision")
        warnings.append(f"The source had reached revision {source_revision}, so the mirror lacks at least {lost}")
    if synced_at:
        when = format_past(synced_at)
        warnings.append(f"The mirror was last known to be in sync at {when}. Writes after that time may be missing")
    if state_file.state in (State.COPYING, State.FAILED):
        warnings.append(
            "The mirror was copying the source again, but the new copy did not finish. The mirror has only the data "
            "that it had before the new copy began"
        )
    warnings.append("Changes to users, roles and leases from the last seconds before the failure may also be missing")
    if state_file.get("suspended"):
        warnings.append(
            "The mirror could not read the source's current users and roles. The mirror will grant the older "
            "permissions, and may have authentication disabled. Check its users before clients can reach it"
        )
    if not state_file.get("membership", {}).get("members") and not state_file.get("is_kine"):
        warnings.append("The source's member list is unknown. Check that the members not listed in --from are down")
    if revision + bump <= source_revision:
        warnings.append(
            "Restart clients that cache data, or promote with '--bump-revision clock --mark-compacted'. New "
            "writes will otherwise reuse the revision numbers of the lost writes, so cached data may be wrong"
        )
    report = {"forced": True, "revision": revision, "source_revision": source_revision, "warnings": warnings}
    if bump:
        report["bumped_revision"] = revision + bump
    return {**report, "old_cluster": OLD_CLUSTER, **({"synced_at": synced_at} if synced_at else {})}


def current_loss(replication: Replication, bump: int = 0) -> dict[str, Any]:
    """Return a report on the writes that would be at risk if a cutover were forced now."""
    lag = replication.replicator.lag
    source_revision = max(lag.source_revision if lag is not None else 0, replication.health.source_revision)
    return loss_report(
        replication.state_file, replication.member.revision, source_revision, replication.health.synced_at, bump
    )


def force_cutover(replication: Replication, bump: int = 0) -> dict[str, Any]:
    """Make the running pyetcd member take over from a source cluster that is no longer available.

    Return a report of the cutover. Raises MigrateError in these cases:

    - The member has already taken over.
    - The previous cutover or rollback has not finished, or the process is shutting down.
    - Replication from the source cluster does not stop in time.
    """
    replication.source.retry_timeout = LOST_SOURCE_SECONDS
    try:
        with replication.lock.operation():
            if not (condition := state_condition(replication.state_file.state, has_copy=True)).met:
                raise MigrateError(condition.text)
            try:
                replication.replicator.stop()
                report = current_loss(replication, bump)
                promote(replication.member, replication.state_file, report, replication.lock)
            except Exception:
                if replication.state_file.state is State.FOLLOWING and replication.state_file.get("moved_in"):
                    replication.lock.run_final_step(replication.replicator.start)
                raise
    finally:
        replication.source.retry_timeout = RETRY_SECONDS
    replication.log.info("mirror: forced cutover finished; this member now accepts writes", revision=report["revision"])
    return report
