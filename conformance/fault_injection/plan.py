"""The settings of a fault-injection test, the sequence of its rounds, and the equivalent command line."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count, cycle, islice
from random import Random

from .faults.registry import FAULTS
from .sandbox.provisioning import Requirement

MIXED = 3  # the number of faults in a mixed round
FIRST = ("power_cut", "kill", "kill_all")


@dataclass(frozen=True)
class Plan:
    """The settings of a fault-injection test, or of one of its rounds.

    Attributes:
        servers: The commands that start the servers. They are assigned to the members in round-robin order.
        load: When to add background load: always, never or sometimes.
        kubernetes: Whether the clients send only the requests of a Kubernetes API server.
        leases: Whether to run the lease and lock workload.
        strict_leases: Whether to check every lease renewal. If False, the checks ignore the renewals that a member
            acknowledges just after it resumes from a pause.
    """

    servers: tuple[str, ...]
    members: int = 1
    faults: tuple[str, ...] = ()
    load: str = "sometimes"
    clients: int = 8
    keys: int = 5
    seed: int = 1
    kubernetes: bool = False
    leases: bool = True
    strict_leases: bool = False

    @property
    def commands(self) -> list[str]:
        return list(islice(cycle(self.servers), self.members))

    @property
    def min_injections(self) -> int:
        return FAULTS[self.faults[0]].min_injections if len(self.faults) == 1 else len(self.faults)

    def command(self) -> str:
        """Return the command line for these settings, omitting the flags that have their default value."""
        arguments = [
            "pyetcd",
            "conformance",
            "hunt",
            *(argument for each in self.servers for argument in ("--server", each)),
        ]
        for name in ("members", "load", "clients", "keys", "seed"):
            if getattr(self, name) != getattr(Plan, name):
                arguments += [f"--{name}", str(getattr(self, name))]
        arguments += ["--kubernetes"] * self.kubernetes + ["--strict-leases"] * self.strict_leases
        return shlex.join([*arguments, *(argument for each in self.faults for argument in ("--only", each))])

    def rounds(self) -> Iterator[Plan]:
        """Yield the settings of each test round, indefinitely.

        A cycle begins with one round for each fault, followed by rounds that combine several faults. The cycle then
        repeats with the faults in a new random order. If ``load`` is "sometimes", each fault runs with background load
        in every second cycle.
        """
        random = Random(self.seed)
        for turn in count(self.seed):
            order = random.sample(self.faults, len(self.faults))
            if turn == self.seed:  # A short hunt should test durability, and then the faults that need a cluster.
                order.sort(key=lambda name: Requirement.MEMBERS not in FAULTS[name].needs)
                order.sort(key=lambda name: FIRST.index(name) if name in FIRST else len(FIRST))
            groups = [order[at : at + MIXED] for at in range(0, len(order) - 1, MIXED)]
            for faults in [*([fault] for fault in order), *groups]:
                load = ("never", "always")[(turn + self.faults.index(faults[0])) % 2]
                yield replace(self, faults=tuple(faults), load=load if self.load == "sometimes" else self.load)
