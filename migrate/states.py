"""The states of a migration and the allowed transitions.

The normal sequence is ``planned``, ``copying``, ``following``, ``cutting over``, ``reversing`` and ``done``. In the
state ``following``, the mirror replicates from the source. In the state ``reversing``, the new member accepts writes
and replicates them to the old cluster. Three transitions return to an earlier state:

- If the source compacts revisions that the mirror has not received, the state changes from ``following`` to
  ``copying``.
- If a cutover is aborted, the state returns to ``following``.
- A rollback changes the state from ``reversing`` to ``following``. If the revision numbers of the two clusters have
  diverged, the state changes to ``copying`` instead.

A forced cutover and a one-time copy go directly to ``done``, because they cannot be rolled back.
"""

from __future__ import annotations

from enum import Enum

from .errors import MigrateError


class State(Enum):
    PLANNED = "planned"  # nothing has been copied yet
    COPYING = "copying"  # the initial copy is in progress
    FOLLOWING = "following"  # the member is a fenced mirror of the source
    CUTTING_OVER = "cutting over"  # the source is being fenced, and the cutover can still be aborted
    REVERSING = "reversing"  # the member accepts writes and replicates them to the old cluster
    DONE = "done"
    FAILED = "failed"  # stopped until the migration is started again


TRANSITIONS: dict[State, frozenset[State]] = {
    State.PLANNED: frozenset((State.COPYING, State.FAILED)),
    State.COPYING: frozenset((State.FOLLOWING, State.COPYING, State.DONE, State.FAILED)),
    State.FOLLOWING: frozenset((State.COPYING, State.CUTTING_OVER, State.DONE, State.FAILED)),
    State.CUTTING_OVER: frozenset((State.FOLLOWING, State.REVERSING, State.DONE, State.FAILED)),
    State.REVERSING: frozenset((State.FOLLOWING, State.COPYING, State.DONE, State.FAILED)),
    State.DONE: frozenset(),
    State.FAILED: frozenset((State.COPYING, State.FOLLOWING, State.DONE)),
}
PRIMARY_STATES = frozenset((State.REVERSING, State.DONE))
"""States in which clients write to the member, and not to the source."""


def check_transition(old: State, new: State) -> None:
    """Raise MigrateError if TRANSITIONS does not allow the state ``new`` to follow the state ``old``."""
    if new not in TRANSITIONS[old]:
        raise MigrateError(f"invalid migration state transition from '{old.value}' to '{new.value}'")
