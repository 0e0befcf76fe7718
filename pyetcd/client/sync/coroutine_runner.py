"""Run the coroutines of ``pyetcd.client.core`` without an event loop."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


def run(steps: Awaitable[T]) -> T:
    """Run the coroutine ``steps`` to completion on the calling thread, and return its result.

    No event loop is needed, because the synchronous transport blocks instead of suspending the coroutine.
    """
    try:
        next(steps.__await__())
    except StopIteration as end:
        result: T = end.value
        return result
    raise RuntimeError("the synchronous client cannot run a coroutine that requires an event loop. Use AsyncClient")
