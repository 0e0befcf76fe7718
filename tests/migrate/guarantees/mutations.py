"""Bugs that are planted on purpose as a regression test of the checker (``make migrate-mutations``).

As a script, this file plants the mutation in its first argument, and runs ``pyetcd`` with the other arguments.
"""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable
from pkgutil import resolve_name
from typing import Any, NamedTuple

DESTINATION = "pyetcd.migrate.engine.destination:Destination"
LEASES = "pyetcd.migrate.engine.leases:LeaseReplicator"
LONG_BACKLOG = 16


class Mutation(NamedTuple):
    """Replaces the function ``name`` of ``owner``. The replacement receives the original as its first argument.

    ``applies`` selects the plans that can reach the bug. With ``caller``, only calls below that function change.
    """

    owner: str
    name: str
    replacement: Callable[..., Any]
    applies: Callable[[Any], bool]
    caller: str = ""


def _skip(*_: Any, **__: Any) -> list[Any]:
    return []


def _compact_one_less(original: Any, destination: Any, revision: int) -> None:
    original(destination, revision - 1)


def _drain_only_cutovers(original: Any, switch: Any) -> None:
    if switch.direction == "cutover":
        original(switch)
    else:  # Otherwise, the confirmation would notice the lag and make up for the bug.
        switch.old.ends_at = lambda *_: True
        switch.old.watch_for_writes = _skip


def _delete_one_range(original: Any, *arguments: Any) -> list[Any]:
    operations = list(original(*arguments))
    operations[0].request_delete_range.range_end = operations[-1].request_delete_range.range_end
    return operations[:1]


def _merge_everything(_: Any, history: Any) -> list[Any]:
    return [(history[-1][0], [change for _, changes in history for change in changes])]


def _merge_without_deletions(original: Any, writer: Any, history: Any, needs_floor: bool) -> Any:
    if len(history) > LONG_BACKLOG:
        history = [(revision, [each for each in changes if not each[0]] or changes) for revision, changes in history]
    return original(writer, history, needs_floor)


def _always(*_: Any) -> bool:
    return True


def _replicates_exactly(step: str) -> Callable[[Any], bool]:
    return lambda plan: plan.restores_target and step in plan.undisturbed_steps


def _has_foreign_burst(plan: Any) -> bool:
    return "foreign_burst" in plan.steps and not plan.prefix and "lose_source" not in plan.steps


def _moves_aged_leases(plan: Any) -> bool:
    """TTLs are rounded, so a missing renewal shows only if the engine's last renewal is several seconds old."""
    return plan.method == "move" and "outlast_short_lease" in plan.undisturbed_steps


MUTATIONS = {
    "no-handover-compaction": Mutation(DESTINATION, "compact", _skip, _has_foreign_burst, "hand_over"),
    "compaction-off-by-one": Mutation(DESTINATION, "compact", _compact_one_less, _has_foreign_burst, "hand_over"),
    "no-revocation": Mutation(LEASES, "_revoke", _skip, _replicates_exactly("revoke_lease")),
    "no-renewal-at-handover": Mutation(LEASES, "short_leases", _skip, _moves_aged_leases, "hand_over"),
    "rollback-does-not-drain": Mutation(
        "pyetcd.migrate.switch.procedure:Switch",
        "drain",
        _drain_only_cutovers,
        lambda plan: "rollback" in plan.steps and plan.holds,
    ),
    "stale-reads-after-rollback": Mutation(
        "pyetcd.server.mirror.migration_interface:MirrorControl",
        "stop_reads",
        _skip,
        lambda plan: (
            plan.method == "mirror" and "rollback" in plan.steps and any("foreign" in step for step in plan.steps)
        ),
    ),
    "no-periodic-renewal": Mutation(LEASES, "_renew", _skip, _replicates_exactly("outlast_short_lease")),
    "no-compaction": Mutation(DESTINATION, "sync_compaction", _skip, _replicates_exactly("compact")),
    "range-deletion-removes-survivors": Mutation(
        "pyetcd.migrate.engine.large_deletions",
        "_with_ranges",
        _delete_one_range,
        _replicates_exactly("huge_deletion"),
    ),
    "export-does-not-drain": Mutation(
        "pyetcd.migrate.engine.engine:Engine", "catch_up", _skip, lambda plan: plan.method == "export"
    ),
    "merging-loses-lock-order": Mutation(
        "pyetcd.migrate.engine.renumbered_writer",
        "merge_transactions",
        _merge_everything,
        lambda plan: plan.scenario.startswith("renumbered") and "contend_during_stall" in plan.steps,
    ),
    "merging-loses-deletions": Mutation(
        "pyetcd.migrate.engine.renumbered_writer:RenumberedWriter",
        "_merge",
        _merge_without_deletions,
        lambda plan: plan.scenario.startswith("renumbered") and "burst_with_deletions" in plan.steps,
    ),
    "replaced-values-are-not-saved": Mutation(
        "pyetcd.migrate.engine.save_overwritten_values:ReplacedKeys", "save", _skip, lambda plan: plan.overwrites
    ),
    "own-values-are-saved-as-foreign": Mutation(
        "pyetcd.migrate.engine.destination:_Decisions",
        "is_foreign",
        _always,
        lambda plan: plan.restores_target and "long_outage" in plan.steps,
    ),
    "late-write-counts-as-foreign": Mutation(
        "pyetcd.migrate.engine.abandoned_writes:AbandonedWrites",
        "explains",
        _skip,
        lambda plan: "late_request" in plan.steps,
    ),
    "switch-ignores-unanswered-writes": Mutation(
        "pyetcd.migrate.engine.silent_members",
        "_responds_or_has_exited",
        _always,
        lambda plan: any(step.endswith("with_late_request") for step in plan.steps),
    ),
}


def mutated_command(name: str) -> tuple[str, ...]:
    return sys.executable, "-P", __file__, name


def plant(mutation: Mutation) -> None:
    owner = resolve_name(mutation.owner)
    original = getattr(owner, mutation.name)

    def mutated(*arguments: Any, **options: Any) -> Any:
        callers = (frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe()))
        if mutation.caller and mutation.caller not in callers:
            return original(*arguments, **options)
        return mutation.replacement(original, *arguments, **options)

    setattr(owner, mutation.name, mutated)


if __name__ == "__main__":
    plant(MUTATIONS[sys.argv.pop(1)])
    sys.exit(resolve_name("pyetcd.cli.main:main")())
