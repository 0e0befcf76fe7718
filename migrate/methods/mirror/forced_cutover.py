"""The forced cutover, which makes the new member accept writes after the source cluster has been lost.

With this operation, the new member can serve as a disaster recovery standby. A forced cutover completes the
migration immediately, because there is no cluster to roll back to.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from pyetcd.command_line.plurals import pluralize
from pyetcd.pb.mirror_pb2 import MirrorRequest
from pyetcd.remote_cluster.client import RETRY_SECONDS

from ...errors import MigrateError
from ...formatting import format_past
from ...mirror_interface import MirrorMember
from ...preflight.results import WARNING, Danger, Finding
from ...state.changed_clusters import mismatch
from ...state.operation_mutex import OperationLock
from ...state.state_file import StateFile
from ...state.states import PRIMARY_STATES, State
from ...switch.inspection import Inspection
from ...switch.lost_source import forced_loss, promoted_revision, source_condition
from ...switch.options import CutoverOptions
from ...switch.preconditions import Precondition, conditions_as_json, require_all
from .replication_direction import Replication
from .returning_source import WATCHED

LOST_SOURCE_SECONDS = 0.2  # The request timeout once the source is known to be lost, so that periodic tasks end soon.
STEPS = (
    "ask every known member of the source, and check that the source is down or has lost its quorum",
    "stop replicating from the source",
    "raise the revision above every revision of the source, and compact the history",
    "complete the migration; no rollback is possible afterward",
    "make the mirror the primary: start accepting writes, and restart every lease with its full TTL",
)
ACCEPT_AUTH = "--accept-auth-differences"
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

    revision = report["bumped_revision"]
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


def forced_conditions(
    state_file: StateFile,
    options: CutoverOptions,
    *,
    has_copy: bool,
    replication: Replication | None = None,
    own_urls: Sequence[str] = (),
) -> list[Precondition]:
    """Return the preconditions of a promotion. ``replication`` is None for a stopped mirror."""
    conditions = [state_condition(state_file.state, has_copy=has_copy)]
    if conditions[0].met:
        source = replication.source if replication else None
        conditions.append(source_condition(state_file, source, own_urls, is_assumed=options.assume_source_lost))
        if state_file.get("suspended") and not options.accept_auth_differences:
            conditions.append(Precondition(False, _outdated_users().unless_accepted(ACCEPT_AUTH, False).text))
    return conditions


def _outdated_users() -> Finding:
    text = (
        "the mirror is suspended, because it could not read the source's current users and roles. It would grant the "
        "older permissions, and may have authentication disabled. Keep clients away until you have checked its users"
    )
    return Finding("users and roles", WARNING, text, Danger.LEAK)


def loss_report(
    state_file: StateFile, revision: int, source_revision: int = 0, synced_at: float = 0.0
) -> dict[str, Any]:
    """Build the report of a forced cutover.

    The report's ``warnings`` field says which writes may have been lost.

    Args:
        state_file: The migration's state file. If the file has a newer value for ``source_revision`` or ``synced_at``,
            the report uses that value.
        revision: The pyetcd member's revision.
        source_revision: The source cluster's last known revision.
        synced_at: The Unix time at which the pyetcd member was last in sync with the source cluster.
    """
    source_revision = max(revision, source_revision, (state_file.get("cluster") or {}).get("revision", 0))
    synced_at = max(synced_at, state_file.get("synced_at", 0.0))
    warnings = [f"The mirror has revision {revision}. It lacks any writes that the source accepted after that revision"]
    if source_revision > revision:
        lost = pluralize(source_revision - revision, "revision")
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
    findings = list(map(forced_loss, warnings))
    if state_file.get("suspended"):
        findings.append(_outdated_users().waived(ACCEPT_AUTH))
    if not state_file.get("membership", {}).get("members") and not state_file.get("is_kine"):
        text = "The source's member list is unknown. Check that the members not listed in --from are down"
        findings.append(Finding("source members", WARNING, text, Danger.UNKNOWN))
    report = {"forced": True, "revision": revision, "source_revision": source_revision}
    report |= {"bumped_revision": promoted_revision(source_revision), **Inspection(findings).as_json()}
    return {**report, "old_cluster": OLD_CLUSTER, **({"synced_at": synced_at} if synced_at else {})}


def current_loss(replication: Replication) -> dict[str, Any]:
    """Return a report on the writes that would be at risk if a cutover were forced now."""
    lag = replication.replicator.lag
    source_revision = max(lag.source_revision if lag is not None else 0, replication.health.source_revision)
    state_file = replication.state_file
    report = loss_report(state_file, replication.member.revision, source_revision, replication.health.synced_at)
    is_watched = state_file.get("is_etcd", True) and not mismatch(state_file, "source")
    return {**report, "old_cluster": WATCHED} if is_watched else report


def handle_forced_cutover(
    state_file: StateFile, replication: Replication | None, request: dict[str, Any], own_urls: Sequence[str]
) -> dict[str, Any]:
    """Return the dry run or the report of ``cutover --force``. ``replication`` is None until the member serves."""
    options = CutoverOptions.from_request(request)
    conditions = forced_conditions(
        state_file, options, has_copy=replication is not None, replication=replication, own_urls=own_urls
    )
    if request.get("dry_run"):
        plan = {"steps": list(STEPS), **conditions_as_json(conditions), "warnings": []}
        return plan if plan["obstacles"] or replication is None else plan | current_loss(replication)
    require_all(conditions)
    assert replication is not None  # Otherwise, a precondition would have failed.
    return force_cutover(replication)


def force_cutover(replication: Replication) -> dict[str, Any]:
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
                report = current_loss(replication)
                promote(replication.member, replication.state_file, report, replication.lock)
            except Exception:
                if replication.state_file.state is State.FOLLOWING and replication.state_file.get("moved_in"):
                    replication.lock.run_final_step(replication.replicator.start)
                raise
    finally:
        replication.source.retry_timeout = RETRY_SECONDS
    replication.log.info("mirror: forced cutover finished; this member now accepts writes", revision=report["revision"])
    return report
