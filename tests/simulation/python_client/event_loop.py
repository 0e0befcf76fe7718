"""An asyncio event loop on the simulated clock. Whenever the loop would wait, the simulated members run instead."""

import asyncio
import selectors

from tests.simulation.clock import Violation

ITERATION_SECONDS = 20e-6  # Code that polls the time must see it advance.
MAX_ITERATIONS = 1_000_000


class SimulatedEventLoop(asyncio.SelectorEventLoop):
    def __init__(self, clock):
        self._clock = clock
        super().__init__(_ClockSelector(clock))

    def time(self):
        return self._clock.time

    def call_soon(self, *arguments, **options):
        self._clock.interrupt()
        return super().call_soon(*arguments, **options)


class _ClockSelector(selectors.SelectSelector):
    def __init__(self, clock):
        super().__init__()
        self._clock, self._iterations = clock, 0

    def select(self, timeout=None):
        self._iterations += 1
        if self._iterations > MAX_ITERATIONS:
            raise Violation(
                f"the clients were still busy after {MAX_ITERATIONS} iterations, which indicates a livelock"
            )
        self._clock.run(max(1.0 if timeout is None else timeout, ITERATION_SECONDS))
        return []
