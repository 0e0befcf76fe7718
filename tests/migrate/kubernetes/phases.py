"""One thing after the other is done to a control plane at work; each is a row of figures."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from pyetcd.compat.kubernetes.error_log import Section
from pyetcd.compat.kubernetes.processes import wait_until

from tests.migrate.kubernetes.apiserver import Counters, counters
from tests.migrate.kubernetes.environment import World

PATIENCE = 120.0


@dataclass(frozen=True)
class Phase:
    """The figures from the moment of an action until ``seconds`` later.

    ``writes``: acknowledged ones.  ``failed``: the answers to the others.  ``longest_wait``: seconds between two
    acknowledged writes of one writer.  ``ended``, ``listed``: how often informers' watches ended and they listed.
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
    """``seconds`` each; what is done in them comes at their beginning."""

    def __init__(self, world: World, seconds: float) -> None:
        self.world, self.seconds = world, seconds
        self.rows: list[Phase] = []
        self._log = Section(world.plane.server.log)

    def go(self, name: str, action: Callable[[], object]) -> Phase:
        """Do it, let the others go on for a while, and note what they noticed."""
        self._log.kinds()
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
            errors=self._log.kinds(),
        )
        self.rows.append(row)
        return row

    def _totals(self) -> tuple[int, int, int]:
        informers = self.world.informers
        written = sum(len(writer.written) for writer in self.world.writers)
        return written, sum(each.ended for each in informers), sum(each.lists for each in informers)
