"""The state machine of a lock object's acquisitions, and the rules for who may continue or end an acquisition."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import Enum
from typing import Any, Protocol

from .lock_queue import Candidate

State = Enum("State", "NEW HELD AWAITED IN_BLOCK RELEASED_EARLY LOST LOST_UNENTERED ENDED")
Action = Enum("Action", "ACQUIRE AWAIT ENTER RELEASE CLOSE EXIT LOSE")

# An action that is not listed leaves the state unchanged.
TRANSITIONS: dict[State, dict[Action, State]] = {
    State.NEW: {Action.ACQUIRE: State.HELD, Action.AWAIT: State.AWAITED, Action.ENTER: State.IN_BLOCK},
    State.HELD: {Action.RELEASE: State.ENDED, Action.CLOSE: State.ENDED, Action.LOSE: State.LOST},
    State.AWAITED: {
        Action.RELEASE: State.ENDED,
        Action.CLOSE: State.ENDED,
        Action.ENTER: State.IN_BLOCK,
        Action.LOSE: State.LOST_UNENTERED,
    },
    State.IN_BLOCK: {Action.RELEASE: State.RELEASED_EARLY, Action.EXIT: State.ENDED},
    State.RELEASED_EARLY: {Action.EXIT: State.ENDED},
    State.LOST: {Action.CLOSE: State.ENDED},
    State.LOST_UNENTERED: {Action.CLOSE: State.ENDED},
    State.ENDED: {},
}
HOLDING = {State.HELD, State.AWAITED, State.IN_BLOCK}
LOST = {State.LOST, State.LOST_UNENTERED}
BLOCK_IS_OPEN = {State.IN_BLOCK, State.RELEASED_EARLY}


class Caller(Protocol):
    """A thread or an asyncio task."""

    def done(self) -> bool: ...


@dataclass(eq=False)
class Acquisition:
    """One acquisition of a lock.

    Attributes:
        candidate: The entry in the lock's queue on the server.
        lost: The event that is set when this acquisition is lost.
        callers: The caller that requested the acquisition or entered its block, and then those that waited for it.
        follows: The blocks that started the first caller after they had released the lock.
        looked_up_by: The caller that looked up ``acquire``, which it may have passed to a helper.
        is_handed_over: Whether its user is waiting for it to end, so that other code is expected to release it.
        possible_users: The callers that were running when the lock was next acquired after this acquisition's loss.
    """

    candidate: Candidate
    lost: Any
    callers: Sequence[Caller] = ()
    follows: Collection[Acquisition] = ()
    looked_up_by: Sequence[Caller] = ()
    is_handed_over: bool = False
    possible_users: Collection[Caller] | None = None
    state: State = State.NEW

    @property
    def owner(self) -> Caller | None:
        """The first caller that is still running."""
        return next((each for each in self.callers if not each.done()), None)

    @property
    def user(self) -> Caller | None:
        """The running caller that relies on this acquisition."""
        return next((each for each in self.looked_up_by if not each.done()), self.owner)

    def may_be_used_by(self, callers: Sequence[Caller]) -> bool:
        """Return whether this lost acquisition may have been handed to one of ``callers``."""
        if self.user is not None or self.possible_users is None:
            return True
        listed_types = set(map(type, self.possible_users))  # A thread without an event loop cannot list the tasks.
        return any(each in self.possible_users or type(each) not in listed_types for each in callers)

    def belongs_to(self, block: Acquisition) -> bool:
        """Return whether this is the acquisition of ``block``, or its replacement after an early release."""
        if self.state in BLOCK_IS_OPEN:
            return self is block
        caller = block.callers[0]
        return self.callers[0] == caller or (block in self.follows and self.owner in (None, caller))


class Ownership:
    """The acquisition that holds a lock object, and the acquisitions whose ``with`` blocks are open."""

    def __init__(self, guard: AbstractContextManager[object]) -> None:
        self.current: Acquisition | None = None
        self.blocks: tuple[Acquisition, ...] = ()
        self.lost: tuple[Acquisition, ...] = ()  # until their users release them or acquire the lock again
        self.possible_workers: set[Caller] = set()  # These callers may still release a replaced acquisition.
        self._missing_releases = 0
        self._guard = guard

    def apply(self, acquisition: Acquisition, action: Action) -> bool:
        """Make a transition. Return whether the caller must now release the lock, which is true only once."""
        with self._guard:
            before = acquisition.state
            after = acquisition.state = TRANSITIONS[before].get(action, before)
            if after not in BLOCK_IS_OPEN:
                self.blocks = tuple(each for each in self.blocks if each is not acquisition)
            elif before not in BLOCK_IS_OPEN:
                self.blocks += (acquisition,)
            if (before in LOST) != (after in LOST):
                self.lost = tuple(each for each in (*self.lost, acquisition) if each.state in LOST)
            if before in HOLDING or after in HOLDING:
                self.current = acquisition if after in HOLDING else None
            return before in HOLDING and after not in HOLDING

    def lost_by(self, callers: Sequence[Caller], *, if_unknown: bool) -> Acquisition | None:
        """Return the lost acquisition that ``callers`` mean, so that they cannot use or release its successor.

        With ``if_unknown``, a stranger also means a lost acquisition, because that one may have been handed to it.
        """
        current, lost = self.current, self.lost
        for caller in callers:
            for each in (current, *lost):
                if each is not None and each.user == caller:
                    return None if each is current else each
        return next((each for each in lost if if_unknown and each.may_be_used_by(callers)), None)

    def replace_lost(self, lost: Acquisition, running: Collection[Caller]) -> None:
        """End a lost acquisition that nobody has released. Its user may have handed it to any ``running`` caller."""
        with self._guard:
            self.possible_workers = {each for each in running if each != lost.user}
            self._missing_releases += 1
            self.apply(lost, Action.CLOSE)

    def take_late_release(self, caller: Caller) -> bool:
        """Count the release by ``caller`` for a replaced acquisition, and return True, if it may be meant for one."""
        with self._guard:
            if caller not in self.possible_workers or (self.current and self.current.user == caller):
                return False
            self._missing_releases -= 1
            self.possible_workers = self.possible_workers - {caller} if self._missing_releases else set()
            return True

    def blocks_of(self, caller: Caller) -> list[Acquisition]:
        return [each for each in self.blocks if each.callers[0] == caller]

    def block_to_exit(self, caller: Caller) -> Acquisition | None:
        """Return the caller's innermost block.

        A fixture or an exit stack can leave a block that another thread or task entered. Such a caller gets the oldest
        block, preferably one whose own caller has ended. The result is None after ``ExitStack.push``, which exits
        without entering.
        """
        abandoned = [each for each in self.blocks if each.owner is None]
        return next(iter(self.blocks_of(caller)[-1:] or abandoned or self.blocks), None)
