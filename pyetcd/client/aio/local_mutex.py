"""Ensures that only one asyncio task at a time holds a shared lock object."""

from __future__ import annotations

import asyncio
from contextlib import AbstractContextManager, nullcontext

from pyetcd.client.core.transport import timeout_or_none


class TaskMutex:
    """An in-process mutex that one asyncio task can hold at a time."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self.guard: AbstractContextManager[object] = nullcontext()

    async def acquire(self, timeout: float | None) -> bool:
        try:
            async with asyncio.timeout(timeout_or_none(timeout)):
                return await self._lock.acquire()
        except TimeoutError:
            return False

    def release(self) -> None:
        self._lock.release()
