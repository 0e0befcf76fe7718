"""Cancel the code inside an ``async with lock:`` block when the distributed lock is lost."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from types import TracebackType

from pyetcd.client.core.failures import LeaseLost


class Body:
    """Interrupts the code inside one ``async with lock:`` block if the lock is lost."""

    def __init__(self) -> None:
        # asyncio.timeout can cancel a task and later tell that cancellation apart from any other.
        self._time = asyncio.timeout(None)

    async def enter(self) -> None:
        await self._time.__aenter__()

    def cancel(self) -> None:
        """Interrupt the code inside ``async with lock:`` because the lock was lost, unless that code has ended."""
        with suppress(RuntimeError):
            self._time.reschedule(0)

    async def leave(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """End the ``async with lock:`` block. Raises LeaseLost if the loss of the lock interrupted the block.

        LeaseLost is raised even if the block suppressed the CancelledError.
        """
        try:
            await self._time.__aexit__(kind, error, trace)
        except TimeoutError:
            raise LeaseLost("the lock was lost, so the `async with` block that held it was cancelled") from error
        if self._time.expired() and error is None:
            raise LeaseLost("the lock was lost while its `async with` block was still running")
