"""Record who owns each acquisition of a shared lock object, so that a ``with`` block never releases another's lock."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

T = TypeVar("T")
_RELEASED_BLOCKS: ContextVar[tuple[Acquisition[Any], ...]] = ContextVar("pyetcd_released_blocks", default=())
"""The open blocks in which this task has called ``release``. Helper tasks that it starts later inherit the value."""


@dataclass(eq=False)
class Acquisition(Generic[T]):
    """One acquisition of a lock. ``owner`` is the thread or task that requested it, or that entered its block."""

    owner: T
    can_be_entered: bool = False  # true from ``await lock`` until an ``async with`` block takes over
    waiters: Sequence[T] = ()  # the tasks that were waiting for the owner, with the nearest one first
    released_early: bool = False  # whether the block's own task has called ``release``
    has_ended: bool = False
    follows: tuple[Acquisition[T], ...] = field(default_factory=_RELEASED_BLOCKS.get)


class Ownership(Generic[T]):
    """The current acquisition of a lock object, and the acquisitions of its open ``with`` blocks.

    Several blocks are open only if the program calls ``release`` inside a block.
    """

    def __init__(self, is_running: Callable[[T], bool]) -> None:
        self.current: Acquisition[T] | None = None
        self._blocks: list[Acquisition[T]] = []
        self._is_running = is_running

    def enter_block(self, owner: T) -> Acquisition[T]:
        self.current = block = Acquisition(owner, follows=())
        self._blocks.append(block)
        return block

    def release_in_task(self, task: T) -> None:
        """End the current acquisition. If it is the task's block, mark the helper tasks that may reacquire for it."""
        block, self.current = self.current, None
        if block is not None and block in self._blocks and block.owner is task:
            block.released_early = True
            _RELEASED_BLOCKS.set((*(each for each in _RELEASED_BLOCKS.get() if not each.has_ended), block))

    def leave_block(self, caller: T) -> Acquisition[T] | None:
        """Remove and return the caller's innermost block.

        A fixture or an exit stack can leave a block that another thread or task entered. Such a caller gets the oldest
        block. The result is None after ``ExitStack.push``, which exits without entering.
        """
        blocks = self._blocks.copy()
        if not blocks:
            return None
        block = next((each for each in reversed(blocks) if each.owner is caller), blocks[0])
        self._blocks.remove(block)
        block.has_ended = True
        return block

    def is_released_by(self, block: Acquisition[T] | None) -> bool:
        """Return whether the end of ``block`` releases the lock, which the block may have released and reacquired."""
        current = self.current
        if current is None or current in self._blocks:
            return False
        if block is None or current.owner is block.owner:
            return True
        return not self._is_running(current.owner) and (block in current.follows or not block.released_early)
