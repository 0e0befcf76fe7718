"""Find the task on whose behalf asyncio awaits an object.

``gather``, ``shield`` and Python 3.11's ``wait_for`` await their argument in a helper task. They first call
``asyncio.isfuture`` in the requesting task, and the helper task then inherits that task's context variables.
"""

from __future__ import annotations

import asyncio
import weakref
from contextvars import ContextVar

from .local_mutex import running_task

_REQUESTER: ContextVar[weakref.ref[asyncio.Task[object]]] = ContextVar("pyetcd_requester")


class RecordsRequester:
    """The base class of an awaitable that calls ``requesting_task``."""

    @property
    def _asyncio_future_blocking(self) -> None:
        """``asyncio.isfuture`` reads this attribute. None means that the object is not a future."""
        if task := running_task():
            _REQUESTER.set(weakref.ref(task))


def requesting_task() -> asyncio.Task[object] | None:
    """Return the current task, or the task that started it if it is one of asyncio's helper tasks."""
    task, requester = asyncio.current_task(), _REQUESTER.get(None)
    if task and requester and getattr(task.get_coro(), "__name__", "") == "_wrap_awaitable":
        return requester() or task
    return task
