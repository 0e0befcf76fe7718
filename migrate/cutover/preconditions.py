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
from .health import TRANSIENT_PREFIXES, is_unavailable
from .options import CutoverOptions

if TYPE_CHECKING:
    from ..replication_direction import Replication


VERIFY = "run 'pyetcd migrate verify'"
IF_LOST = "if the source is permanently lost, run 'pyetcd migrate cutover --force'"


@dataclass(frozen=True, slots=True)
class Condition:
    """One precondition of a cutover or rollback.

    Attributes:
        met: Whether the precondition is met.
        text: A description with the relevant values. For an unmet precondition, the text also says what to do.
        passing: Whether a failure of this precondition may be temporary, so that a short wait can help.
    """

    met: bool
    text: str
    passing: bool = False


def cutover_preconditions(
    state: State, replication: Replication | None, verification: Verification | None, options: CutoverOptions
) -> list[Condition]:
    """Check the preconditions of a cutover, and return one Condition for each check.

    The first precondition is that the mirror is replicating from the source. If that precondition is not met, the
    function skips the other checks.
    """
    if state is not State.FOLLOWING or replication is None or replication.follower.lag is None or verification is None:
        return [
            Condition(
                False,
                f"cannot cut over in the state '{state.value}'. The mirror must be replicating from the source (state "
                "'following')",
            )
        ]
    lag = replication.follower.lag
    found = [
        Condition(True, "the mirror is replicating from the source"),
        *_verification_conditions(verification, options),
    ]
    found.append(_lag_condition("the mirror", lag.revisions, lag.seconds, options.max_lag, options.max_lag_seconds))
    found += _health_conditions("the source", replication.health.there, f" ({IF_LOST})")
    found += _health_conditions("this member", replication.health.here)
    claimed = replication.health.claimed
    # This can be transient, because the mirror briefly has a claim that the previous process has just released at the
    # source.
    found.append(Condition(not claimed, claimed or "no other migration holds the migration lock", passing=True))
    # Every component stalls while the source is unavailable, and listing them all would hide the cause.
    return found if is_unavailable(replication.health.there) else [*found, *_stall_conditions(replication.troubles)]


def rollback_preconditions(state: State, replication: Replication | None, max_lag: int) -> list[Condition]:
    """Return the preconditions of a rollback.

    A rollback is allowed even if the new member has exceeded its storage quota, because running out of space is a
    reason to roll back.
    """
    if state is not State.REVERSING or replication is None or replication.reverse is None:
        return [
            Condition(
                False,
                f"cannot roll back in the state '{state.value}'. A rollback is possible only after the cutover and "
                "before you complete the migration",
            )
        ]
    behind = replication.reverse.lag
    text = f"the old cluster is {behind} revisions behind (limit: {max_lag})"
    found = [
        Condition(behind <= max_lag, text, passing=True),
        *_health_conditions("the old cluster", replication.health.there),
    ]
    return [*found, *_stall_conditions(replication.troubles)]


def list_blockers(found: Iterable[Condition]) -> list[str]:
    """Return the messages of the conditions that are not met."""
    return [each.text for each in found if not each.met]


def conditions_as_json(found: list[Condition]) -> dict[str, Any]:
    """Format checked preconditions for the JSON output of a dry run.

    Return a dictionary with two fields:

    - ``conditions``: Every precondition in ``found``.
    - ``obstacles``: The messages of the unmet preconditions.
    """
    return {"conditions": [{"met": each.met, "text": each.text} for each in found], "obstacles": list_blockers(found)}


def require_all(found: list[Condition]) -> None:
    """Raise MigrateError if a condition is not met."""
    if reasons := list_blockers(found):
        raise MigrateError("; ".join(reasons))


def all_blockers_transient(found: Iterable[Condition]) -> bool:
    """Return True if at least one precondition is unmet, and waiting could resolve every unmet precondition."""
    unmet = [each for each in found if not each.met]
    return bool(unmet) and all(each.passing for each in unmet)


def _lag_condition(who: str, revisions: int, seconds: float, most: int, max_seconds: float) -> Condition:
    met = revisions <= most and seconds <= max_seconds
    limits = f"limits: {most} revisions and {max_seconds:g} s"
    return Condition(met, f"{who} is {revisions} revisions and {seconds:.1f} s behind ({limits})", passing=True)


def _verification_conditions(verification: Verification, options: CutoverOptions) -> Iterator[Condition]:
    last = verification.last()
    if not last.get("passed"):
        yield Condition(False, f"no verification has passed: {VERIFY}")
        return
    yield Condition(True, "the last verification found no differences")
    age = time.time() - last["finished"]
    if age > options.verify_age:
        yield Condition(False, f"the last verification is more than {options.verify_age:.0f} s old: {VERIFY}")
    else:
        yield Condition(True, f"the last verification is at most {options.verify_age:.0f} s old")


def _health_conditions(who: str, problems: list[str], if_unavailable: str = "") -> list[Condition]:
    found = [
        Condition(False, f"{who} {each}{if_unavailable}", passing=True)
        if each.startswith(TRANSIENT_PREFIXES)
        else Condition(False, f"{who} {each}")
        for each in problems
    ]
    return found or [Condition(True, f"{who} can accept writes")]


def _stall_conditions(troubles: ErrorTracker) -> list[Condition]:
    """Check that none of the migration's background tasks, such as replication, is stalled by repeated errors.

    Return one unmet Condition for each stalled task, or a single met Condition if no task is stalled. A stalled task
    would prolong the time for which a cutover or rollback blocks client writes.
    """
    stalled = [
        Condition(False, f"stalled: {each['name']}: {each['why']}", passing=True) for each in troubles.standing()
    ]
    return stalled or [Condition(True, "no part of the migration is stalled")]
