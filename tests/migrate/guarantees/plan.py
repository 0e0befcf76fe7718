"""Generate the settings and the steps of a run from a seed.

Each step names a method of Application, FaultSteps, OperatorSteps or SwitchSteps.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import takewhile
from random import Random

SCENARIOS = ("mirror", "forwarding-mirror", "exact-export", "renumbered-export", "exact-move", "renumbered-move")

WORKLOAD = (
    "small_writes", "burst", "large_transaction", "large_deletion", "large_revocation", "compact", "hold_lease",
    "hold_short_lease", "abandon_lease", "revoke_lease", "contend_for_lock", "release_lock", "resume_watches",
)  # fmt: skip
COSTLY_WORKLOAD = ("huge_deletion", "outlast_short_lease", "contend_during_stall")
FAULTS = ("kill_migration", "stop_migration", "cut_network", "restart_member")
UPSTREAM_MIRROR_FAULTS = ("fill_disk", "mistype_source", "reroute_to_bystander")
LOCKSTEP_BREAKERS = ("foreign_write", "foreign_burst", "long_outage", "oversized_transaction")
LATE_REQUESTS = ("late_request", "cutover_with_late_request", "rollback_with_late_request")


@dataclass(frozen=True)
class Plan:
    seed: int
    scenario: str
    upstream: bool
    authentication: bool
    fence: str
    prefix: bool  # whether the target has other users, so that only the application's prefix is copied
    steps: tuple[str, ...]
    holds: bool = False  # whether the cutover gets a hold command and a route command
    lags: bool = False  # whether replication is slow during each switch
    overwrites: bool = False  # whether the target has keys at first, so that the command needs --overwrite
    old_release: bool = False  # whether the source is etcd 3.5.16, whose fence cannot stop renewals
    mutation: str = ""  # a bug from mutations.py

    @property
    def method(self) -> str:
        """The kind of migration: "mirror", "export" or "move"."""
        return self.scenario.rpartition("-")[2]

    @property
    def forwards(self) -> bool:
        return self.scenario == "forwarding-mirror"

    @property
    def undisturbed_steps(self) -> list[str]:
        """The steps from the start of the migration to its first fault."""
        steps = self.steps[self.steps.index("start_migration") :]
        return list(takewhile(lambda step: step not in FAULTS + LOCKSTEP_BREAKERS + LATE_REQUESTS, steps))

    @property
    def has_late_requests(self) -> bool:
        return any(step in LATE_REQUESTS for step in self.steps)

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
    holds = not (forwards or is_export) and random.random() < 0.5
    if holds and random.random() < 0.2:
        fence = "none"
    settings = {
        "holds": holds,
        "lags": random.random() < 0.25,
        "overwrites": scenario.startswith("renumbered") and random.random() < 0.4,
        "old_release": upstream and random.random() < 0.5,
    }
    faults = FAULTS + (UPSTREAM_MIRROR_FAULTS if upstream and is_mirror else ())

    def phase(*, remote_destination: bool) -> list[str]:
        steps = random.sample(WORKLOAD, 4) + random.sample(faults, 3 if upstream else random.choice((0, 0, 1, 2)))
        if remote_destination:
            steps += random.sample(LOCKSTEP_BREAKERS, random.choice((0, 1, 1, 2)))
            steps += [step for step in COSTLY_WORKLOAD if random.random() < 0.15]
        random.shuffle(steps)
        return [*steps, "small_writes"]

    def switch(command: str) -> list[str]:
        steps = ["stagger_expiries"] if random.random() < 0.2 else []
        return steps + random.choices((f"killed_{command}", f"disconnected_{command}", command), (25, 15, 60))

    steps = ["hold_medium_lease", "small_writes", "hold_lease", *random.sample(WORKLOAD, 2)]
    steps += [step for step in ("contend_for_lock", "compact") if random.random() < 0.6]
    steps += ["start_migration", *phase(remote_destination=not is_mirror)]
    if is_export:
        steps.append("end_export")
    elif random.random() < 0.1:
        steps.append("lose_source")
    else:
        if authentication and fence == "auth" and not holds and random.random() < 0.5:
            steps.append("cutover_with_root_client")
        steps += [*switch("cutover"), *phase(remote_destination=True), *switch("rollback")]
        if upstream or random.random() < 0.25:
            steps += phase(remote_destination=not is_mirror)
        endings = ["verify"], ["cutover", "complete"], ["cutover", "complete_with_client_behind", "complete"]
        steps += random.choices(endings, (70, 15, 15))[0]
    steps += ["release_lock", "await_expiry", "resume_watches"]
    if random.random() > 0.7:  # otherwise, few runs would stay in lockstep through all of their phases
        steps = [step for step in steps if step not in LOCKSTEP_BREAKERS]
    if {"mistype_source", "reroute_to_bystander"} & set(steps):
        steps.insert(0, "start_bystander")
    for index in range(steps.index("start_migration"), len(steps)):
        if steps[index] == "burst" and random.random() < 0.7:
            steps[index] = "burst_with_deletions"
    if upstream or seed % 5 == 1:  # Replication needs many seconds to give up a write, so most quick seeds have none.
        _add_late_request(steps, random, is_mirror=is_mirror)
    return Plan(seed, scenario, upstream, authentication, fence, prefix, tuple(steps), **settings)


def _add_late_request(steps: list[str], random: Random, *, is_mirror: bool) -> None:
    """Add a late request before or during a switch to a cluster that replication reaches over the network."""
    endings = ("rollback",) if is_mirror else ("cutover", "rollback", "end_export")
    if switches := [index for index, step in enumerate(steps) if step.endswith(endings)]:
        index = random.choice(switches)
        if (combined := f"{steps[index]}_with_late_request") in LATE_REQUESTS and random.random() < 0.7:
            steps[index] = combined
        else:
            steps.insert(index - (steps[index - 1] == "stagger_expiries"), "late_request")
