"""Everything the page of a migration shows, as JSON: the status of the command line, and what stands behind it."""

from __future__ import annotations

import time
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from ..plan import FENCES as FENCE_TEXTS
from ..states import State
from ..status import status_of
from ..switch.preconditions import VERIFY
from ..switch.terms import Terms
from .actions import FENCES, OF_MIGRATION, Actions, Verb
from .metrics import exposition
from .page import live_page
from .server import Subject

if TYPE_CHECKING:
    from ..migration import Migration


def subject(migration: Migration, verbs: Mapping[str, Verb]) -> Subject:
    """Return what the page shows of a migration; ``verbs`` are those of the control socket."""
    actions = Actions(verbs, OF_MIGRATION)
    return Subject(
        page=live_page("migration"),
        picture=partial(picture, migration, actions),
        actions=actions,
        metrics=partial(exposition, migration),
        plan=partial(plan, migration),
    )


def picture(migration: Migration, actions: Actions) -> dict[str, Any]:
    """Return everything the page shows, without secrets: of keys that differ the names, of values their size."""
    now, action = time.time(), actions.last()  # first: what has ended shows in all that follows
    status = status_of(migration)
    return {
        "at": now,
        "point": [now, *lag_of(status)],
        "action": action,
        "status": status,
        "conditions": conditions(migration),
        "fences": fences(migration),
        "afterwards": migration.options.afterwards,
        "verify": outcome(migration),
        "troubles": migration.troubles.recent(),
    }


def plan(migration: Migration, fence: str) -> dict[str, Any]:
    """Return what ``cutover --dry-run`` says.  Raises MigrateError."""
    return migration.switches.plan_cutover(Terms(fence=fence))


def conditions(migration: Migration) -> list[dict[str, Any]]:
    """Return those of the switch that may come next, after a cutover the rollback; buttons stand for commands."""
    switches = migration.switches
    reversing = migration.journal.state is State.REVERSING
    planned = switches.plan_rollback() if reversing else switches.plan_cutover(Terms())
    return [{**each, "text": each["text"].replace(VERIFY, "press Verify now")} for each in planned["conditions"]]


def fences(migration: Migration) -> dict[str, str]:
    """Return the fences that can be chosen, and what each does."""
    possible = [each for each in FENCES if each != "none" or migration.options.forward_writes]
    return {each: FENCE_TEXTS[each] for each in possible}


def outcome(migration: Migration) -> dict[str, Any]:
    """Return the outcome of the last verify, samples included; empty before the first."""
    return {} if migration.verification is None else migration.verification.last()


def lag_of(status: dict[str, Any]) -> list[float | None]:
    """[revisions, seconds] behind; after the switch it is the old cluster that is."""
    return [status.get("reverse", status).get("lag_revisions"), status.get("lag_seconds")]
