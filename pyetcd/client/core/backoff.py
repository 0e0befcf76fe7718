"""Coordinates the retry delays of all requests from one client.

While no member responds, the requests do not retry individually. They wait until a single background task finds a
member that responds.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress

from pyetcd import errors

from .transport import Transport

FIRST_DELAY, MAX_DELAY = 0.1, 1.0  # seconds


def backoff_delays(random: Callable[[], float], max_delay: float = MAX_DELAY) -> Iterator[float]:
    """Yield retry delays in seconds. The base delay doubles each time, up to ``max_delay``.

    ``random`` returns a random number from 0 to 1. That number adds jitter to the base delay, so that clients that fail
    at the same time do not retry at the same time.
    """
    pause = FIRST_DELAY
    while True:
        yield pause * (0.5 + random())
        pause = min(2 * pause, max_delay)


def delay_after(error: errors.EtcdError, delays: Iterator[float]) -> float:
    """Return the next of ``delays``. It stays short after an outage, whose length must not delay the recovery."""
    return min(next(delays), MAX_DELAY) if isinstance(error, errors.Unavailable) else next(delays)


class Outage:
    """Pauses a client's requests during a cluster outage, until a member responds again.

    One background task probes the members, so that the requests do not have to retry separately. The task calls
    ``probe``, an async function that returns whether any member is usable.
    """

    def __init__(self, transport: Transport, probe: Callable[[], Awaitable[bool]]) -> None:
        self.is_active = False  # true from a failure on every member until the next success
        self._transport, self._probe = transport, probe
        self._deadline = 0.0  # the latest deadline of any waiting request

    async def wait_for_recovery(self, deadline: float) -> None:
        """Wait until a member responds or the clock reaches ``deadline``.

        A timeout raises no error. In that case, ``is_active`` is still true.
        """
        self.is_active = True
        self._deadline = max(self._deadline, deadline)
        with suppress(TimeoutError):
            await self._transport.run_shared(
                "outage", self._probe_until_available, max(0.0, deadline - self._transport.now())
            )

    async def _probe_until_available(self) -> None:
        """Probe the members until a member responds or no request is waiting anymore."""
        for pause in backoff_delays(self._transport.random):
            left = self._deadline - self._transport.now()
            if left <= 0:
                return
            await self._transport.pause(min(pause, left))
            if await self._probe():
                self.is_active = False
                return
