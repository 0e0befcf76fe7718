"""Named nodes on one clock; the same steps always give the same world."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from random import Random

from tests.datadriven import Command
from tests.simulation.clock import Clock
from tests.simulation.process import Process


class Violation(AssertionError):
    """A world breaks a rule that holds in every world."""


class World:
    """Named nodes on one clock; ``seed`` decides how long everything takes."""

    def __init__(self, folder: Path, seed: int = 0) -> None:
        self.folder = folder
        self.random = Random(seed)
        self.clock = Clock()
        self.wrong: list[str] = []

    @property
    def nodes(self) -> Mapping[str, Process]:
        """The nodes by name."""
        raise NotImplementedError

    def complain(self, text: str) -> None:
        """Note a broken rule."""
        self.wrong.append(text)

    def set_latency(self, node: Process, seconds: float = 0.0) -> None:
        """Set the seconds of every synced write; 0.0 is the usual, about a millisecond."""
        node.disk.latency = lambda: seconds or self.random.uniform(0.0001, 0.002)

    def start(self, node: Process) -> None:
        """Start a process that is not running."""
        node.start()
        self.check()

    def run(self, seconds: float = 0.0) -> None:
        """Let time pass; raises Violation."""
        self.clock.run(seconds)
        self.check()

    def check(self) -> None:
        """Raise Violation when a rule was broken by now."""
        errors = [error for node in self.nodes.values() for error in node.loop.errors]
        if errors:
            raise Violation(f"{type(errors[0]).__name__}: {errors[0]}") from errors[0]
        if self.wrong:
            raise Violation(self.wrong[0])

    def begin_anew(self) -> None:
        """Mend everything, and begin every process anew after a power cut."""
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
        """Take one step of a script that not every world knows."""
        raise NotImplementedError

    def finish(self) -> None:
        """End a script: everything that must be there is compared."""
        raise NotImplementedError
