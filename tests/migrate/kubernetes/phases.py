"""Run actions against a busy control plane one at a time, and measure the effect of each action."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from pyetcd.compat.kubernetes.api_server_errors import ErrorLogReader
from pyetcd.compat.kubernetes.processes import wait_until

from tests.migrate.kubernetes.apiserver import Counters, counters
from tests.migrate.kubernetes.environment import Environment

PATIENCE = 120.0


@dataclass(frozen=True)
class Phase:
    """The measurements of one phase.

    - ``writes``: The number of acknowledged writes.
    - ``failed``: The error responses to the other writes.
    - ``longest_wait``: The longest gap between two acknowledged writes of one writer, in seconds.
    - ``ended``: The number of informer watches that were closed.
    - ``listed``: The number of informer relists.
    """

    name: str
    writes: int
    failed: list[str]
    longest_wait: float
    ended: int
    listed: int
    server: Counters
    errors: list[str] = field(default_factory=list)


class Phases:
    """Runs phases that start with an action and last at least ``seconds``."""

    def __init__(self, world: Environment, seconds: float) -> None:
        self.world, self.seconds = world, seconds
        self.rows: list[Phase] = []
        self._log = ErrorLogReader(world.plane.server.log)

    def go(self, name: str, action: Callable[[], object]) -> Phase:
        """Run the action, let the clients continue until the phase is over, and record the measurements."""
        self._log.read_new_errors()
        world, before, begun = self.world, self._totals(), time.monotonic()
        server = counters(world.api)
        action()
        done = time.monotonic()
        wait_until(lambda: all(writer.wrote_after(done) for writer in world.writers), f"writes after: {name}", PATIENCE)
        time.sleep(max(0.0, self.seconds - (time.monotonic() - begun)))
        writes, ended, listed = (now - then for now, then in zip(self._totals(), before, strict=True))
        row = Phase(
            name=name,
            writes=writes,
            failed=[failure.text for writer in world.writers for failure in writer.failures if failure.at > begun],
            longest_wait=max(writer.longest_wait(begun) for writer in world.writers),
            ended=ended,
            listed=listed,
            server=counters(world.api).since(server),
            errors=self._log.read_new_errors(),
        )
        self.rows.append(row)
        return row

    def _totals(self) -> tuple[int, int, int]:
        informers = self.world.informers
        written = sum(len(writer.written) for writer in self.world.writers)
        return written, sum(each.ended for each in informers), sum(each.lists for each in informers)
