"""Reject ``async def`` callbacks where the client requires a regular function.

The client does not await these callbacks, so the body of an ``async def`` callback would never run.
"""

from __future__ import annotations

from collections.abc import Callable
from inspect import isawaitable, iscoroutine, iscoroutinefunction
from typing import TypeVar

A = TypeVar("A")
F = TypeVar("F", bound=Callable[..., object])


def require_sync_function(function: F, name: str) -> F:
    """Return ``function``. Raises TypeError if it is an ``async def`` function.

    ``name`` is the name of the argument in the error message.
    """
    if iscoroutinefunction(function) or iscoroutinefunction(type(function).__call__):
        raise TypeError(
            f"{name} must be a regular function, not an `async def` function, because the client does not await it"
        )
    return function


def wrap_sync_callback(on_change: Callable[[str, A], object]) -> Callable[[str, A], None]:
    """Wrap a callback for the synchronous client, which cannot await its result.

    Raises TypeError for an ``async def`` function. The wrapper raises TypeError if the callback returns an awaitable.
    """

    def call(key: str, value: A) -> None:
        result = on_change(key, value)
        if isawaitable(result):
            if iscoroutine(result):
                result.close()
            raise TypeError(
                "on_change returned an awaitable, which the synchronous Client cannot await. Use AsyncClient"
            )

    require_sync_function(on_change, "on_change")
    return call
