"""The logic of the client's distributed locks and leader elections. An election is a lock whose holder is the leader.

A lock object can be acquired and released many times. Threads or tasks that share one lock object also exclude each
other, through an in-process mutex.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Generic, Protocol, TypeVar, cast

from .argument_validation import validate_int, validate_seconds
from .failures import LeaseLost, NotAcquired, NotHeld
from .key_codec import Text
from .lock_ownership import Acquisition, Action, Caller, Ownership
from .lock_queue import Candidate, Event
from .session import Namespace
from .unacquired_lock_warning import program_frame


class LocalMutex(Protocol):
    """The interface of the in-process mutex that guards a lock object.

    Threads or tasks that share the lock object wait for this mutex before they join the lock's queue on the server.
    """

    guard: AbstractContextManager[object]  # makes a state transition atomic

    async def acquire(self, timeout: float | None) -> bool:
        """Acquire the mutex. Return False if the mutex is not acquired within ``timeout`` seconds.

        If ``timeout`` is None, wait indefinitely.
        """

    def release(self) -> None: ...


E = TypeVar("E", bound=Event)
LOST_BEFORE_RELEASE = "the lock was lost before it was released"
LATE_RELEASE = (
    "the lock was lost and acquired again, so this call could mean either acquisition. The new one was not released, "
    "but it now counts as lost, and expires within its TTL. Use `client.acquire` to get one object for each acquisition"
)
REUSED_AFTER_LOSS = (
    "this lock object is acquired again after a loss that was never released. Code that still works for the lost "
    "acquisition can pass the new one's `held()` check. Use `client.acquire` to get one object for each acquisition"
)
NEVER_TAKEN = (
    "the lock was never taken through this object. Call `acquire` first, or use a `with` or `async with` statement"
)


def resolve_timeout(blocking: bool, timeout: float | None, default: float | None) -> float | None:
    """Convert the arguments of ``acquire`` to the number of seconds to wait, or to None for no limit.

    ``blocking`` and ``timeout`` have the same meaning as in ``threading.Lock.acquire``. If ``timeout`` is None, a
    blocking call uses ``default``. Raises ValueError for invalid arguments.
    """
    if not blocking and timeout is not None and timeout != -1:
        raise ValueError("cannot specify a timeout when blocking=False")
    if timeout is not None and timeout < 0 and timeout != -1:
        raise ValueError(f"timeout must be a non-negative number of seconds, or -1 for no limit, got {timeout}")
    if not blocking:
        return 0.0
    return default if timeout is None else None if timeout == -1 else timeout


class ReusableLock(Generic[E]):
    """A lock that can be acquired repeatedly.

    If the lock is lost while it is held, the ``lost`` event is set and then ``on_lost`` is called. When the lock is
    acquired again, ``lost`` becomes a new event that is not set. ``callers`` returns the current thread or task, and
    then those that wait for it.
    """

    def __init__(
        self,
        space: Namespace,
        name: Text,
        value: Text,
        ttl: int,
        mutex: LocalMutex,
        new_event: Callable[[], E],
        on_lost: Callable[[], None] = lambda: None,
        callers: Callable[[], Sequence[Caller]] = tuple,
    ) -> None:
        self._callers = callers
        self._lost = new_event()
        self._space, self._name, self._value, self._ttl = space, name, value, validate_int(ttl, "ttl")
        self._mutex, self._new_event, self._on_lost = mutex, new_event, on_lost
        self._waiting_candidate: Candidate | None = None  # the candidate that is currently waiting
        self._latest: Candidate | None = None  # the last candidate that acquired the lock
        self.ownership = Ownership(mutex.guard)
        self._close_count = 0
        self._has_warned_of_reuse = False
        self._unused = space.session.unused_locks.add(self)

    @property
    def holder(self) -> Candidate:
        """The ``Candidate`` (an entry in the lock's queue) through which this object last acquired the lock.

        In an election, this entry represents the leader. Raises NotHeld if this object has never acquired the lock.
        """
        self._space.session.check_not_forked()
        if self._latest is None:
            raise NotHeld(NEVER_TAKEN)
        return lost.candidate if (lost := self.lost_acquisition()) else self._latest

    @property
    def lost(self) -> E:
        """The event that is set when the lock is lost.

        Each acquisition has its own event. Before the first acquisition, this property returns the event that the first
        acquisition will use.
        """
        self._space.session.check_not_forked()
        self._unused.warn()
        return cast(E, lost.lost) if (lost := self.lost_acquisition()) else self._lost

    @property
    def is_held(self) -> bool:
        """Whether this object acquired the lock and has neither released nor lost it."""
        self._space.session.check_not_forked()
        current = self.ownership.current
        return current is not None and current.candidate.holds_lock and not self.lost_acquisition()

    def lost_acquisition(self, callers: Sequence[Caller] = (), *, if_unknown: bool = True) -> Acquisition | None:
        """Return the lost acquisition that the caller has not released yet. See ``Ownership.lost_by``."""
        if not self.ownership.lost:
            return None
        return self.ownership.lost_by([*callers, *self._callers()], if_unknown=if_unknown)

    def claimed(self, acquisition: Acquisition, running: Callable[[], Sequence[Caller]]) -> None:
        """Let a new acquisition replace the ones that its user has lost."""
        for each in self.ownership.lost:
            if each is acquisition:
                continue
            if each.user == acquisition.user or (each.callers[0].done() and each.user in acquisition.callers):
                self.ownership.replace_lost(each, running())
            elif each.possible_users is None:
                each.possible_users = {*running()} - {acquisition.user}
        if acquisition.lost.is_set():
            self._end_if_lost()

    def _end_if_lost(self) -> None:
        """End the current acquisition after its loss, unless a ``with`` block or a worker is going to end it."""
        current = self.ownership.current
        if current is None or not current.lost.is_set() or any(map(current.belongs_to, self.ownership.blocks)):
            return
        with self._mutex.guard:
            if not current.is_handed_over and self.ownership.apply(current, Action.LOSE):
                self._mutex.release()

    async def forget(self, lost: Acquisition) -> None:
        self.ownership.apply(lost, Action.CLOSE)
        await lost.candidate.close()

    async def acquire(self, wait: float | None, callers: Sequence[Caller] = ()) -> Acquisition:
        """Acquire the lock within ``wait`` seconds. The caller must apply the first action to the result at once.

        Raises NotAcquired if the wait times out or ``close`` is called, and another EtcdError if a request fails.
        """
        self._unused.cancel()
        self._space.session.check_not_forked()
        now, close_count = self._space.session.transport.now, self._close_count
        deadline = now() + validate_seconds(wait, "wait")
        with self._mutex.guard:
            self._end_if_lost()  # The thread that has set ``lost`` may not have done this yet.
        own = await self._still_held_by(callers or self._callers(), deadline - now())
        with self._handed_over(own):
            if not await self._mutex.acquire(None if wait is None else max(0.0, deadline - now())):
                raise NotAcquired("timed out waiting for the lock: another thread or task is using this lock object")
        try:
            if self.ownership.lost and not self._has_warned_of_reuse:
                self._has_warned_of_reuse = True
                warnings.warn(f"{REUSED_AFTER_LOSS} of {self._name!r}", RuntimeWarning, stacklevel=program_frame()[1])
            # The lost key may still be ahead in the queue. If it was given up, its holder needs that time to stop.
            if self._latest is not None and self._lost.is_set() and not self._latest.is_given_up:
                self._space.session.transport.start(self._latest.close())
            candidate = await self._wait_in_queue(close_count, None if wait is None else deadline - now())
            return Acquisition(candidate, self._lost)
        except BaseException:
            self._mutex.release()
            raise

    async def _still_held_by(self, callers: Sequence[Caller], wait: float) -> Acquisition | None:
        """Return the first caller's acquisition. Ask the server, because the caller may know of a loss before we do."""
        current = self.ownership.current
        if wait <= 0 or current is None or current.user not in callers[:1]:
            return None
        return current if await current.candidate.is_known_held(wait) else None

    @contextmanager
    def _handed_over(self, own: Acquisition | None) -> Iterator[None]:
        """A caller that waits for its own acquisition has passed it to a worker, which must not see the next token."""
        if own is None:
            yield
            return
        own.is_handed_over = True
        try:
            yield
        finally:
            own.is_handed_over = False
            self._end_if_lost()

    async def _wait_in_queue(self, close_count: int, wait: float | None) -> Candidate:
        lost = self._lost if self._latest is None else self._new_event()

        def lose() -> None:
            lost.set()
            self._on_lost()
            self._end_if_lost()

        self._waiting_candidate = candidate = Candidate(self._space, self._name, self._value, lose)
        try:
            if self._close_count != close_count:
                raise NotAcquired("the lock object was closed before the lock was acquired")
            await candidate.open(self._ttl, wait)
            self._latest, self._lost = candidate, lost
            return candidate
        finally:
            self._waiting_candidate = None

    async def _end(self, acquisition: Acquisition, action: Action) -> bool:
        """Apply ``action``, and return whether it released the lock."""
        if not self.ownership.apply(acquisition, action):
            return False
        try:
            await acquisition.candidate.close()
        finally:
            self._mutex.release()
        return True

    async def exit_block(self, block: Acquisition | None) -> None:
        """End a ``with`` block, and release the lock if it belongs to that block."""
        if block is not None and await self._end(block, Action.EXIT):
            return
        current = self.ownership.current
        if current is not None and (block is None or current.belongs_to(block)):
            await self._end(current, Action.CLOSE)

    async def release(self, callers: Sequence[Caller] = ()) -> None:
        """Release the lock. Raises NotHeld if it is not held, or LeaseLost if it was already lost."""
        self._space.session.check_not_forked()
        current = self.ownership.current
        if self.ownership.possible_workers and not self.lost_acquisition(callers):
            caller = (callers or self._callers())[0]
            if self.ownership.take_late_release(caller):
                raise _ambiguous_release(current)
        if current is not None and not self.lost_acquisition(callers):
            was_held = current.candidate.holds_lock
            if await self._end(current, Action.RELEASE):
                if was_held:
                    return
                raise LeaseLost(LOST_BEFORE_RELEASE)
        if lost := self.lost_acquisition(callers):
            is_own = lost is current or self.lost_acquisition(callers, if_unknown=False) is lost
            error = LeaseLost(LOST_BEFORE_RELEASE) if is_own else _ambiguous_release(current)
            await self.forget(lost)
            raise error
        raise NotHeld("cannot release a lock that is not held" if self._latest else NEVER_TAKEN)

    async def close(self) -> None:
        """Release the lock, and interrupt any pending attempts to acquire the lock with this object."""
        self._unused.warn()
        self._close_count += 1
        if self._waiting_candidate is not None:
            await self._waiting_candidate.close()
        if own := self.lost_acquisition(if_unknown=False):
            await self.forget(own)
            return
        current = self.ownership.current
        if current is None:
            for each in self.ownership.lost:
                await self.forget(each)
        elif not await self._end(current, Action.CLOSE):
            await current.candidate.close()  # other users of this object wait until the ``with`` block exits


def _ambiguous_release(current: Acquisition | None) -> LeaseLost:
    """Give up ``current``, because nobody else may be going to release it. Return the error for the caller."""
    if current is None:
        return LeaseLost(LOST_BEFORE_RELEASE)
    current.candidate.give_up()
    return LeaseLost(LATE_RELEASE)
