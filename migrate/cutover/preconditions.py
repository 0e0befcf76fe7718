"""The preconditions of a cutover or rollback.

The commands, their dry runs and the web UI check the same preconditions.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pyetcd.remote_cluster.recent_errors import ErrorTracker

from ..compare.verify import Verification
from ..errors import MigrateError
from ..states import State
from .health import Outage, is_unavailable
from .options import CutoverOptions

if TYPE_CHECKING:
    from ..replication_direction import Replication


VERIFY = "run 'pyetcd migrate verify'"
IF_LOST = "if the source is permanently lost, run 'pyetcd migrate cutover --force'"


@dataclass(frozen=True, slots=True)
class Precondition:
    """One precondition of a cutover or rollback.

    Attributes:
        met: Whether the precondition is met.
        text: A description with the relevant values. For an unmet precondition, the text also says what to do.
        transient: Whether a failure of this precondition may be temporary, so that a short wait can help.
    """

    met: bool
    text: str
    transient: bool = False


def cutover_preconditions(
    state: State, replication: Replication | None, verification: Verification | None, options: CutoverOptions
) -> list[Precondition]:
    """Check the preconditions of a cutover, and return one Precondition for each check.

    First, the new pyetcd server must be replicating from the source cluster. If the server is not replicating, the
    function skips the other checks.
    """
    if (
        state is not State.FOLLOWING
        or replication is None
        or replication.replicator.lag is None
        or verification is None
    ):
        return [
            Precondition(
                False,
                f"cannot cut over in the state '{state.value}'. The mirror must be replicating from the source (state "
                "'following')",
            )
        ]
    lag = replication.replicator.lag
    conditions = [
        Precondition(True, "the mirror is replicating from the source"),
        *verification_conditions(verification.last(), options),
    ]
    conditions.append(lag_condition("the mirror", lag.revisions, lag.seconds, options.max_lag, options.max_lag_seconds))
    conditions += health_conditions("the source", replication.health.source_problems, f" ({IF_LOST})")
    conditions += health_conditions("this member", replication.health.mirror_problems)
    claimed = replication.health.lock_conflict
    # This can be transient, because the mirror briefly has a lock that the previous process has just released at the
    # source.
    conditions.append(
        Precondition(not claimed, claimed or "no other migration holds the migration lock", transient=True)
    )
    # Every component stalls while the source is unavailable, and listing them all would hide the cause.
    return (
        conditions
        if is_unavailable(replication.health.source_problems)
        else [*conditions, *stall_conditions(replication.errors)]
    )


def rollback_preconditions(state: State, replication: Replication | None, max_lag: int) -> list[Precondition]:
    """Return the preconditions of a rollback.

    A rollback is allowed even if the new member has exceeded its storage quota, because running out of space is a
    reason to roll back.
    """
    if state is not State.REVERSING or replication is None or replication.reverse is None:
        return [
            Precondition(
                False,
                f"cannot roll back in the state '{state.value}'. A rollback is possible only after the cutover and "
                "before you complete the migration",
            )
        ]
    conditions = [
        rollback_lag_condition(replication.reverse.lag, max_lag),
        *health_conditions("the old cluster", replication.health.source_problems),
    ]
    return [*conditions, *stall_conditions(replication.errors)]


def rollback_lag_condition(behind: int, max_lag: int) -> Precondition:
    text = f"the old cluster is {behind} revisions behind (limit: {max_lag})"
    return Precondition(behind <= max_lag, text, transient=True)


def list_blockers(conditions: Iterable[Precondition]) -> list[str]:
    """Return the messages of the conditions that are not met."""
    return [each.text for each in conditions if not each.met]


def conditions_as_json(conditions: list[Precondition]) -> dict[str, Any]:
    """Format checked preconditions for the JSON output of a dry run.

    Return a dictionary with two fields:

    - ``conditions``: All preconditions, whether met or unmet.
    - ``obstacles``: The messages of the unmet preconditions.
    """
    return {
        "conditions": [{"met": each.met, "text": each.text} for each in conditions],
        "obstacles": list_blockers(conditions),
    }


def require_all(conditions: list[Precondition]) -> None:
    """Raise MigrateError if a condition is not met."""
    if reasons := list_blockers(conditions):
        raise MigrateError("; ".join(reasons))


def all_blockers_transient(conditions: Iterable[Precondition]) -> bool:
    """Return True if at least one precondition is unmet, and waiting could resolve every unmet precondition."""
    unmet = [each for each in conditions if not each.met]
    return bool(unmet) and all(each.transient for each in unmet)


def lag_condition(subject: str, revisions: int, seconds: float, max_revisions: int, max_seconds: float) -> Precondition:
    met = revisions <= max_revisions and seconds <= max_seconds
    limits = f"limits: {max_revisions} revisions and {max_seconds:g} s"
    return Precondition(
        met, f"{subject} is {revisions} revisions and {seconds:.1f} s behind ({limits})", transient=True
    )


def verification_conditions(last: dict[str, Any], options: CutoverOptions) -> Iterator[Precondition]:
    if not last.get("passed"):
        yield Precondition(False, f"no verification has passed: {VERIFY}")
        return
    yield Precondition(True, "the last verification found no differences")
    age = time.time() - last["finished"]
    if age > options.verify_age:
        yield Precondition(False, f"the last verification is more than {options.verify_age:.0f} s old: {VERIFY}")
    else:
        yield Precondition(True, f"the last verification is at most {options.verify_age:.0f} s old")


def health_conditions(subject: str, problems: list[str], if_unavailable: str = "") -> list[Precondition]:
    conditions = [
        Precondition(False, f"{subject} {each}{if_unavailable}", transient=True)
        if isinstance(each, Outage)
        else Precondition(False, f"{subject} {each}")
        for each in problems
    ]
    return conditions or [Precondition(True, f"{subject} can accept writes")]


def stall_conditions(errors: ErrorTracker) -> list[Precondition]:
    """Check that none of the migration's background tasks, such as replication, is stalled by repeated errors.

    Return one unmet Precondition for each stalled task, or a single met Precondition if no task is stalled. A stalled
    task would prolong the time for which a cutover or rollback blocks client writes.
    """
    stalled = [
        Precondition(False, f"stalled: {each['name']}: {each['why']}", transient=True) for each in errors.stalls()
    ]
    return stalled or [Precondition(True, "no part of the migration is stalled")]
