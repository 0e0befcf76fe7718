"""Find the thread or task on whose behalf a lock is acquired.

``gather``, ``shield`` and thread pools run a call in a helper, and not in the requester.
"""

from __future__ import annotations

import asyncio
import copy
import gc
import threading
import weakref
from collections.abc import Iterator
from contextlib import suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, NamedTuple

from .core.lock_ownership import BLOCK_IS_OPEN, Acquisition, Action, Caller, State
from .core.locks import ReusableLock

# A helper task inherits these values from the task that starts it.
_RELEASED_BLOCKS: ContextVar[tuple[Acquisition, ...]] = ContextVar("pyetcd_released_blocks", default=())
_REQUESTER: ContextVar[weakref.ref[asyncio.Task[object]]] = ContextVar("pyetcd_requester")


class ThreadCaller(NamedTuple):
    thread: threading.Thread

    def done(self) -> bool:
        return not self.thread.is_alive()


def running_task() -> asyncio.Task[object] | None:
    """Return the current asyncio task, or None if this thread runs no event loop."""
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def current_caller() -> Caller:
    return running_task() or ThreadCaller(threading.current_thread())


def current_callers() -> list[Caller]:
    caller = requester()
    return [caller, *_waiting_tasks(caller)]


def running_callers() -> list[Caller]:
    return [*map(ThreadCaller, threading.enumerate()), *(asyncio.all_tasks() if running_task() else ())]


def has_returned(task: Caller, lock: object) -> bool:
    """Return whether the result of a finished task is ``lock``, or has it as an item or an attribute."""
    result = getattr(task, "_result", None)  # ``result()`` would keep asyncio from logging the task's exception.
    return any(each is lock for each in (result, *gc.get_referents(result, getattr(result, "__dict__", None))))


class TracksCallers:
    """The base class of both lock classes, which records the callers of each acquisition."""

    _locking: ReusableLock[Any]
    _looked_up_by: tuple[Caller, ...] = ()
    _looked_up_in: tuple[Acquisition, ...] = ()  # the blocks that had released the lock at that time

    if not TYPE_CHECKING:  # a type checker would otherwise accept every attribute name

        def __init_subclass__(cls, **options: object) -> None:
            super().__init_subclass__(**options)
            if TracksCallers in cls.__bases__:
                cls._original_acquire = cls.acquire

        def __getattribute__(self, name: str) -> object:
            # In ``shield(lock.acquire())`` or ``pool.submit(lock.acquire)``, only this lookup runs in the requester.
            if name in ("acquire", "release"):
                caller = current_caller()
                blocks = self._locking.ownership.blocks_of(caller)
                # An override or a mock must receive the lock itself, and not a copy.
                if name == "acquire" and type(self).acquire is type(self)._original_acquire:
                    self = copy.copy(self)  # shares the lock's state
                    self._looked_up_by = (caller,)
                    self._looked_up_in = tuple(each for each in blocks if each.state is State.RELEASED_EARLY)
                elif name == "release" and blocks:
                    blocks += [each for each in _RELEASED_BLOCKS.get() if each.state in BLOCK_IS_OPEN]
                    _RELEASED_BLOCKS.set(tuple(set(blocks)))
                ownership = self._locking.ownership
                if name == "release" and ownership.current and (ownership.lost or ownership.possible_workers):
                    self = copy.copy(self)
                    self._looked_up_by = (caller,)
            return object.__getattribute__(self, name)

    @property
    def _asyncio_future_blocking(self) -> None:
        """None means "not a future" to ``asyncio.isfuture``, the only step of ``gather(lock)`` in the requester."""
        if task := running_task():
            _REQUESTER.set(weakref.ref(task))

    def _claim(self, acquisition: Acquisition, action: Action) -> Acquisition:
        """Assign ``acquisition`` to the current caller, and apply ``action``."""
        ownership = self._locking.ownership
        if action is Action.ENTER:
            acquisition.callers, acquisition.follows = [current_caller()], ()
        elif any(each.state is State.RELEASED_EARLY for each in self._looked_up_in):
            acquisition.callers = self._looked_up_by
        else:
            caller = requester() if action is Action.AWAIT else current_caller()
            acquisition.callers = [caller, *_waiting_tasks(caller), *self._looked_up_by]
            # A thread inherits no context variables, so any open block may have started it.
            acquisition.follows = _RELEASED_BLOCKS.get() if running_task() else ownership.blocks
        acquisition.looked_up_by = self._looked_up_by
        ownership.apply(acquisition, action)
        self._locking.claimed(acquisition, running_callers)
        return acquisition


def requester() -> Caller:
    """Return the current task, or the task that started it if the current task only runs asyncio's own code."""
    task, starter = running_task(), _REQUESTER.get(None)
    if task and starter:
        coroutine = task.get_coro()
        frame = getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None)
        # ``wait_for`` is the program's choice of coroutine, so a task that runs it was started without ``isfuture``.
        if frame and frame.f_globals is vars(asyncio.tasks) and frame.f_code is not asyncio.wait_for.__code__:
            return starter() or task
    return current_caller()


def _waiting_tasks(caller: Caller) -> list[asyncio.Task[object]]:
    """Return the tasks that are waiting for ``caller``, directly or through other tasks, with the nearest one first.

    A task may take over the lock of its own helper, but not that of another task's helper. Before Python 3.14, only the
    private list of done callbacks tells these cases apart.
    """
    futures: list[object] = [caller]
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
