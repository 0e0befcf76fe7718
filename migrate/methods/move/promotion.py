"""``cutover --force`` for a move, which records that the target is the primary after the source has been lost."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any

from pyetcd.remote_cluster.client import RETRY_SECONDS
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS

from ...compare.diff import format_key
from ...engine.abandoned_writes import AbandonedWrites
from ...engine.leases import renew_leases
from ...engine.revision_floor import PADDING_KEY
from ...engine.silent_members import describe_silent_members, poll_silent_members
from ...errors import MigrateError
from ...formatting import capitalize_first
from ...state.changed_clusters import mismatch
from ...state.state_file import StateFile
from ...state.states import PRIMARY_STATES, State
from ...switch.lost_source import source_condition
from ...switch.options import CutoverOptions
from ...switch.preconditions import Precondition, conditions_as_json, health_conditions, require_all
from .link import Link

LOST_SOURCE_SECONDS = 0.2
BACKLOG_SECONDS = 3.0  # How long the backlog may make no progress before the rest of it is given up.
STEPS = (
    "ask every known member of the source, and check that the source is down or has lost its quorum",
    "write the changes that the move has already received, and stop replicating",
    "complete the move, so that it never writes to the target again; no rollback is possible afterward",
)
OLD_CLUSTER = (
    "abandoned and not fenced: nothing blocks writes to the old cluster. Do not start the old members again, because "
    "they would accept writes that never reach the target"
)


def promote_target(state_file: StateFile, request: dict[str, Any], link: Link | None = None) -> dict[str, Any]:
    """Return the report or the dry run. ``link`` is None if the move is stopped and the caller has locked its state."""
    options = CutoverOptions.from_request(request)
    if options.bump_revision:
        raise MigrateError("--bump-revision applies only to a mirror; omit it, and restart the clients instead")
    conditions = [_state_condition(state_file, link)]
    if conditions[0].met:
        source = link.source.client if link else None
        conditions.append(
            source_condition(state_file, source, is_assumed=options.assume_source_lost, target="the target")
        )
        if link is not None:
            link.target.poll_health()
            conditions += health_conditions("the target", link.target.problems)
    if request.get("dry_run"):
        plan = {"steps": list(STEPS), **conditions_as_json(conditions), "warnings": []}
        return plan if plan["obstacles"] else plan | _report(state_file, link)
    require_all(conditions)
    if link is None:
        return _commit(state_file, link)
    link.source.client.retry_timeout = LOST_SOURCE_SECONDS
    try:
        with link.lock.operation():
            require_all([_state_condition(state_file, link)])
            return _promote_running(link)
    finally:
        link.source.client.retry_timeout = RETRY_SECONDS


def _state_condition(state_file: StateFile, link: Link | None) -> Precondition:
    state = state_file.state
    if state in PRIMARY_STATES:
        return Precondition(False, f"the target is already the primary (the state is '{state.value}')")
    if state not in (State.FOLLOWING, State.CUTTING_OVER):
        return Precondition(False, f"the target has no complete copy of the source (the state is '{state.value}')")
    if reason := mismatch(state_file, "target"):
        return Precondition(False, f"the target no longer has the copy of the source: {reason}")
    if link is None and state_file.get("target_fence"):
        advice = "Start the move again, even without the source, and then repeat this command"
        return Precondition(False, f"only the running move can remove the fence of the target. {advice}")
    return Precondition(True, "the target has a complete copy of the source")


def _promote_running(link: Link) -> dict[str, Any]:
    engine, position, deadline = link.engine, -1, 0.0
    assert engine is not None
    while engine.position < link.origin.backlog.last and (engine.position > position or time.monotonic() < deadline):
        if engine.position > position:
            position, deadline = engine.position, time.monotonic() + BACKLOG_SECONDS
        link.lock.raise_if_shutting_down()
        time.sleep(0.02)
    try:
        engine.stop()
        link.target.fence.remove()
        engine.destination.delete_padding_key()
        report = _commit(link.state_file, link)
    except Exception:

        def resume() -> None:
            engine.stop()
            link.replicate()

        link.lock.run_final_step(resume)
        raise
    with suppress(*EXPECTED_ERRORS):  # Replication has left each lease most of its TTL.
        renew_leases(link.target.client, engine.destination.leases.short_leases())
    link.errors.log.info("mirror: forced cutover finished; the target is the primary", revision=report["revision"])
    return report


def _commit(state_file: StateFile, link: Link | None) -> dict[str, Any]:
    report = _report(state_file, link)
    state_file.commit_state(State.DONE, cutover={**report, "at": time.time()}, closed=None)
    return report


def _report(state_file: StateFile, link: Link | None) -> dict[str, Any]:
    revision = link.engine.position if link and link.engine else state_file.get("position")
    seen = max(revision, link.origin.lag.source_revision if link else state_file.get("cluster", {}).get("revision", 0))
    warnings = [
        f"The target has the source's writes up to revision {revision}, and may lack all later ones. The source was "
        f"last seen at revision {seen}",
        "Restart all clients. New writes can reuse the revision numbers of lost writes, so cached data may be wrong",
    ]
    if state_file.get("unmended"):
        warnings.append("A comparison of all keys had not finished, so some keys of the target may be older")
    warnings += _describe_leftovers(state_file, link)
    report = {"forced": True, "revision": revision, "source_revision": seen}
    return {**report, "warnings": warnings, "old_cluster": OLD_CLUSTER}


def _describe_leftovers(state_file: StateFile, link: Link | None) -> list[str]:
    """Name what interrupted writes can leave in the target. A stopped move has no connection to check that."""
    if link is not None and link.engine is not None:
        abandoned = link.engine.destination.ownership.abandoned
        poll_silent_members(link.target.client, abandoned)
        return list(map(capitalize_first, describe_silent_members(abandoned)))
    warnings = [
        f"The move ended with unanswered writes to {each.url}, which could still arrive. Check that this URL responds "
        "before you start the clients"
        for each in AbandonedWrites(state_file.state_dir, "target").unanswered
    ]
    if not state_file.get("lockstep"):
        key = format_key(bytes.fromhex(state_file.get("prefix_hex", "")) + PADDING_KEY)
        warnings.append(f"If the target has the move's temporary key {key}, delete that key")
    return warnings
