"""Find the fewest faults and the smallest workload that still reproduce a violation."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from ..differential.shrink import Blocks, shrink
from .faults.registry import FAULTS, NONE
from .plan import Plan
from .sandbox.provisioning import Requirement


def minimize_plan(plan: Plan, reproduces: Callable[[Plan], bool]) -> Plan:
    """Return simpler test settings that still reproduce a violation.

    These simplifications are tried one after another: fewer faults, no fault, no background load, one member, and fewer
    clients and keys.

    The callback ``reproduces`` runs the test with the simplified settings, and returns whether the violation occurred.
    If so, the simplification is kept.
    """
    plan = _fewer_faults(plan, reproduces)
    for step in (_no_fault, _no_load, _one_member, _few_clients):
        if (smaller := step(plan)) != plan and reproduces(smaller):
            plan = smaller
    return plan


def _fewer_faults(plan: Plan, reproduces: Callable[[Plan], bool]) -> Plan:
    def of(blocks: Blocks) -> Plan:
        return replace(plan, faults=tuple(fault for (fault,) in blocks))

    blocks = [[fault] for fault in plan.faults]
    return of(shrink(blocks, lambda fewer: len(fewer) - 1 if reproduces(of(fewer)) else None, len(blocks)))


def _no_fault(plan: Plan) -> Plan:
    return replace(plan, faults=(NONE,))


def _no_load(plan: Plan) -> Plan:
    return replace(plan, load="never")


def _one_member(plan: Plan) -> Plan:
    needs_several = len(plan.servers) > 1 or any(Requirement.MEMBERS in FAULTS[name].needs for name in plan.faults)
    return plan if needs_several else replace(plan, members=1)


def _few_clients(plan: Plan) -> Plan:
    return replace(plan, clients=min(plan.clients, 2), keys=min(plan.keys, 2))
