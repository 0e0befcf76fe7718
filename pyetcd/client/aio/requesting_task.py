"""Find the task on whose behalf asyncio awaits an object.

``gather``, ``shield`` and Python 3.11's ``wait_for`` await their argument in a helper task. They first call
``asyncio.isfuture`` in the requesting task, and the helper task then inherits that task's context variables.
"""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Iterator
from contextlib import suppress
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


def waiting_tasks(task: asyncio.Task[object] | None) -> list[asyncio.Task[object]]:
    """Return the tasks that are waiting for ``task``, directly or through other tasks, with the nearest one first.

    asyncio has no public call graph before Python 3.14, so this function follows the futures' done callbacks.
    """
    futures: list[object] = [task]
    for future in futures:
        for callback, _ in getattr(future, "_callbacks", None) or ():
            for target in _targets(callback):
                if isinstance(target, asyncio.Future) and target not in futures:
                    futures.append(target)
    return [each for each in futures[1:] if isinstance(each, asyncio.Task)]


def _targets(callback: object) -> Iterator[object]:
    """Yield the objects that a done callback may wake."""
    receiver = getattr(callback, "__self__", None)
    yield getattr(receiver, "_parent_task", receiver)  # ``TaskGroup`` and ``await task``
    yield from getattr(callback, "args", ())  # ``wait_for``
    for cell in getattr(callback, "__closure__", None) or ():  # ``gather``, ``shield`` and ``wait``
        with suppress(ValueError):  # the cell is empty
            yield cell.cell_contents
