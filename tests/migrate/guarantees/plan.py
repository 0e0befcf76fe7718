"""Generate the settings and the steps of a run from a seed.

Each step names a method of Application, FaultSteps or OperatorSteps.
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

SCENARIOS = ("mirror", "forwarding-mirror", "exact-export", "renumbered-export", "exact-move", "renumbered-move")

WORKLOAD = (
    "small_writes", "burst", "large_transaction", "large_deletion", "large_revocation", "compact", "hold_lease",
    "hold_short_lease", "abandon_lease", "revoke_lease", "contend_for_lock", "release_lock", "resume_watches",
)  # fmt: skip
FAULTS = ("kill_migration", "stop_migration", "cut_network", "restart_member")
UPSTREAM_MIRROR_FAULTS = ("fill_disk", "mistype_source", "reroute_to_bystander")
LOCKSTEP_BREAKERS = ("foreign_write", "long_outage", "oversized_transaction")


@dataclass(frozen=True)
class Plan:
    seed: int
    scenario: str
    upstream: bool
    authentication: bool
    fence: str
    prefix: bool  # whether the target has other users, so that only the application's prefix is copied
    steps: tuple[str, ...]

    @property
    def method(self) -> str:
        """The kind of migration: "mirror", "export" or "move"."""
        return self.scenario.rpartition("-")[2]

    @property
    def forwards(self) -> bool:
        return self.scenario == "forwarding-mirror"

    @property
    def restores_target(self) -> bool:
        return self.scenario.startswith("exact")


def generate(seed: int, scenario: str, *, upstream: bool = False) -> Plan:
    random = Random(f"{scenario} {seed}")
    is_mirror, is_export = scenario.endswith("mirror"), scenario.endswith("export")
    forwards = scenario == "forwarding-mirror"
    authentication = not forwards and random.random() < 0.35
    fence = "none" if forwards or is_export else random.choice(("auth", "auth", "auth", "nospace", "corrupt"))
    prefix = scenario.startswith("renumbered") and random.random() < 0.3
    faults = FAULTS + (UPSTREAM_MIRROR_FAULTS if upstream and is_mirror else ())

    def phase(*, remote_destination: bool) -> list[str]:
        steps = random.sample(WORKLOAD, 4) + random.sample(faults, 3 if upstream else random.choice((0, 0, 1, 2)))
        if remote_destination:
            steps += random.sample(LOCKSTEP_BREAKERS, random.choice((0, 1, 1, 2)))
        random.shuffle(steps)
        return [*steps, "small_writes"]

    def switch(command: str) -> str:
        return random.choices((f"killed_{command}", f"disconnected_{command}", command), (25, 15, 60))[0]

    steps = ["small_writes", "hold_lease", *random.sample(WORKLOAD, 2)]
    steps += [step for step in ("contend_for_lock", "compact") if random.random() < 0.6]
    steps += ["start_migration", *phase(remote_destination=not is_mirror)]
    if is_export:
        steps.append("end_export")
    else:
        steps += [switch("cutover"), *phase(remote_destination=True), switch("rollback")]
        if upstream or random.random() < 0.25:
            steps += phase(remote_destination=not is_mirror)
        steps += random.choice((["verify"], ["verify"], ["cutover", "complete"]))
    steps += ["release_lock", "await_expiry", "resume_watches"]
    if random.random() > 0.75:  # otherwise, few runs would stay in lockstep through all of their phases
        steps = [step for step in steps if step not in LOCKSTEP_BREAKERS]
    if {"mistype_source", "reroute_to_bystander"} & set(steps):
        steps.insert(0, "start_bystander")
    return Plan(seed, scenario, upstream, authentication, fence, prefix, tuple(steps))
