"""The base class of all simulations. A world is a set of named nodes that share one clock."""

from __future__ import annotations

import traceback
from collections.abc import Mapping
from pathlib import Path
from random import Random

from tests.datadriven import Command
from tests.simulation.clock import Clock, Violation
from tests.simulation.process import Process


class World:
    """Named nodes that share one clock. ``seed`` determines all delays, so the same steps give the same result."""

    def __init__(self, directory: Path, seed: int = 0) -> None:
        self.directory = directory
        self.random = Random(seed)
        self.clock = Clock()
        self.violations: list[str] = []
        self.is_at_transition = False  # Steps run without any other event in between, until the clock advances.

    @property
    def nodes(self) -> Mapping[str, Process]:
        """The nodes by name."""
        raise NotImplementedError

    def report(self, text: str) -> None:
        """Record a violation, which the next ``check`` raises."""
        self.violations.append(text)
        self.clock.interrupt()

    def set_latency(self, node: Process, seconds: float = 0.0) -> None:
        """Set the duration of each synced write. 0.0 selects the default, a random time of about a millisecond."""
        node.disk.latency = lambda: seconds or self.random.uniform(0.0001, 0.002)

    def start(self, node: Process) -> None:
        """Start a process that is not running."""
        node.start()
        self.check()

    def run(self, seconds: float = 0.0) -> None:
        """Advance the clock. Raises Violation if an invariant is violated."""
        self.is_at_transition = False
        self.clock.run(seconds)
        self.check()

    def check(self) -> None:
        """Raise Violation if a node raised an unexpected exception or an invariant was violated."""
        errors = [error for node in self.nodes.values() for error in node.loop.errors]
        if errors:
            places = "".join(traceback.format_tb(errors[0].__traceback__, -3))
            raise Violation(f"{type(errors[0]).__name__}: {errors[0]}\n{places}".rstrip()) from errors[0]
        if self.violations:
            raise Violation(self.violations[0])

    def restart_all(self) -> None:
        """End all disk faults, and restart every process after a power loss."""
        for node in self.nodes.values():
            node.disk.heal()
            self.set_latency(node)
            if node.is_up:
                node.crash(power_cut=True)
            self.start(node)

    def resolve(self, step: Command) -> Command:
        """Return the step with the names of nodes in place of roles."""
        return step

    def take(self, step: Command) -> None:
        """Run a step that is specific to this kind of world."""
        raise NotImplementedError

    def finish(self) -> None:
        """Run the final checks at the end of a script."""
        raise NotImplementedError
