"""The asyncio versions of watches, leases, locks and other client resources.

Each class has the same attributes and errors as its synchronous counterpart. To open a resource, await the resource or
use ``async with``. An ``async with`` statement also closes the resource on exit.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Generator
from functools import partial
from types import TracebackType
from typing import Protocol, Self, TypeVar

from pyetcd.client.core.argument_validation import validate_seconds
from pyetcd.client.core.callback_validation import require_sync_function
from pyetcd.client.core.election_observer import LeaderWatch
from pyetcd.client.core.failures import ClientClosed, NotAcquired
from pyetcd.client.core.finalizers import close_when_dropped, has_user_callbacks
from pyetcd.client.core.key_codec import Text
from pyetcd.client.core.key_value_types import Change, Item
from pyetcd.client.core.leases import ClientLease, require_granted
from pyetcd.client.core.locks import Acquisition, Block, ReusableLock, resolve_timeout
from pyetcd.client.core.prefix_cache import OnChange, PrefixCache, Readable
from pyetcd.client.core.service_registration import Instance, RegisteredKey
from pyetcd.client.core.session import GRACE_SECONDS, Namespace
from pyetcd.client.core.transactions import Comparison
from pyetcd.client.core.transport import Transport, timeout_or_none
from pyetcd.client.core.watching import ResumingWatch
from pyetcd.client.current_caller import current_caller

from .cancel_on_lock_loss import Body
from .local_mutex import TaskMutex
from .transport import AsyncTransport

V = TypeVar("V")


async def _throttle(transport: Transport) -> None:
    assert isinstance(transport, AsyncTransport)
    await transport.throttle()


class AsyncResource:
    """A resource that is opened when it is awaited."""

    _is_opened = False
    _has_exited = False

    async def _open(self) -> None:
        raise NotImplementedError

    async def close(self) -> None:
        raise NotImplementedError

    async def _begin(self) -> Self:
        if not self._is_opened:
            await self._open()
            self._is_opened = True
        return self

    def __await__(self) -> Generator[object, None, Self]:
        return self._begin().__await__()

    async def __aenter__(self) -> Self:
        if self._has_exited:
            raise ClientClosed(
                f"this {type(self).__name__} was closed at the end of an `async with` block and cannot be reused. To "
                "make another one, call the client method that created this object again"
            )
        return await self

    async def __aexit__(self, *_: object) -> None:
        self._has_exited = True
        await self.close()


class AsyncReusable(AsyncResource):
    """A resource that is opened by ``await`` or ``async with``, and that can be opened again after ``close``.

    If several ``async with`` blocks use the resource, the last block that exits closes it.
    """

    _is_open = False
    _is_shareable = True
    _blocks = 0  # the number of ``async with`` blocks that use this resource

    def __init__(self, space: Namespace) -> None:
        self._session = space.session
        self._opening = asyncio.Lock()

    def _is_active(self) -> bool:
        return self._is_open

    async def _start(self) -> None:
        raise NotImplementedError

    async def _end(self) -> None:
        raise NotImplementedError

    async def open(self) -> Self:
        """Open the resource if it is not already open, and return it."""
        self._session.check_not_forked()
        async with self._opening:
            if not self._is_active():
                await self._start()
                self._is_open = True
        return self

    def __await__(self) -> Generator[object, None, Self]:
        return self.open().__await__()

    async def close(self) -> None:
        """Close the resource and release its state on the server."""
        self._is_open = False
        await self._end()

    async def __aenter__(self) -> Self:
        if self._blocks and not self._is_shareable:
            raise RuntimeError(
                f"this {type(self).__name__} is already in use by another `async with` block. "
                "Create a separate object for each block"
            )
        self._blocks += 1
        try:
            return await self
        except BaseException:
            self._blocks -= 1
            raise

    async def __aexit__(self, *_: object) -> None:
        self._blocks = max(0, self._blocks - 1)  # ``AsyncExitStack.push_async_exit`` exits without entering
        if not self._blocks:
            await self.close()


class AsyncWatch(AsyncResource):
    """An asynchronous iterator over the changes of watched keys, returned by ``AsyncClient.watch``.

    The watch starts when you await it, use it in an ``async with`` statement or iterate over it. A closed watch cannot
    be reopened, not even by another ``async with`` statement.
    """

    def __init__(self, watching: ResumingWatch) -> None:
        self._watching = watching

    async def __aenter__(self) -> Self:
        return await self

    async def _open(self) -> None:
        await _throttle(self._watching.transport)
        await self._watching.open()
        close_when_dropped(self, self._watching.transport, self._watching.close)

    async def close(self) -> None:
        """Cancel the watch and end any iteration over it."""
        self._watching.close()

    async def next(self, timeout: float | None = None) -> Change:
        """Wait for the next change.

        Args:
            timeout: Maximum number of seconds to wait, or None to wait indefinitely. A watch that has not started yet
                gets at least 2 seconds to start.

        Returns:
            The next change.

        Raises:
            TimeoutError: If no change arrives in time. The watch stays open, and no change is lost.
            Compacted: If undelivered changes were compacted.
            ClientClosed: If the watch or the client is closed.
        """
        now, seconds = self._watching.transport.now, validate_seconds(timeout, "timeout")
        deadline = now() + seconds
        if not self._is_opened:
            async with asyncio.timeout(timeout_or_none(max(seconds, GRACE_SECONDS))):
                await self
        await asyncio.sleep(0)
        change = await self._watching.next(None if timeout is None else deadline - now())
        if change is None:
            raise ClientClosed("the watch is closed")
        return change

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        """Wait for the next change, and return it.

        Raises an EtcdError if the watch fails. For example, ``Compacted`` means that a compaction removed changes
        before they were delivered.
        """
        if not self._is_opened:
            await self
        if self._watching.is_within_response:  # It can have a thousand changes, and other tasks must run between them.
            await asyncio.sleep(0)
        change = await self._watching.next()
        if change is None:
            raise StopAsyncIteration
        return change


class AsyncNewLease(Protocol):
    """A lease that has not been granted yet, returned by ``AsyncClient.lease``.

    Await it or enter it with ``async with`` to get an ``AsyncLease``, to which keys can be attached.
    """

    async def open(self) -> AsyncLease:
        """Grant the lease and return it. The lease expires after its TTL unless it is renewed."""

    async def close(self) -> None: ...
    def __await__(self) -> Generator[object, None, AsyncLease]: ...
    async def __aenter__(self) -> AsyncLease: ...
    async def __aexit__(self, *_: object) -> None: ...


class AsyncLease(AsyncReusable):
    """A lease. Keys attached to a lease are deleted when it expires or is revoked.

    An ``async with`` statement keeps the lease alive and revokes it on exit.
    """

    _is_shareable = False

    def __init__(self, space: Namespace, ttl: int) -> None:
        super().__init__(space)
        self._lost = asyncio.Event()
        self._seconds = ttl
        self._latest: ClientLease | None = None

    async def _start(self) -> None:
        if self._latest is not None:
            self._lost = asyncio.Event()
        grant = ClientLease(self._session, self._lost.set)
        await grant.open(self._seconds)
        self._latest = grant

    async def _end(self) -> None:
        if self._latest is not None:
            await self._latest.close()

    def _is_active(self) -> bool:
        return self._is_open and self._grant.left > 0

    @property
    def _grant(self) -> ClientLease:
        self._session.check_not_forked()
        return require_granted(self._latest)

    @property
    def lost(self) -> asyncio.Event:
        """An event that is set if the client loses this lease while keeping it alive.

        The lease is lost if no server can be reached in time, if someone else revokes it, or if the client is closed.
        """
        self._session.check_not_forked()
        return self._lost

    @property
    def id(self) -> int:
        """The lease ID."""
        return self._grant.id

    @property
    def ttl(self) -> int:
        """The granted time to live, in seconds."""
        return self._grant.ttl

    @property
    def remaining(self) -> float:
        """The lease's remaining TTL in seconds, or 0 if the lease has ended.

        The value is computed locally, without a request to the server.
        """
        return self._grant.left

    def keep_alive(self) -> None:
        """Renew the lease in a background task until ``close`` is called or the lease is lost."""
        self._grant.keep_alive()

    async def renew(self) -> None:
        """Renew the lease once, which resets its remaining time to the full TTL.

        Raises:
            LeaseLost: If the lease has expired or was revoked.
        """
        await self._grant.renew()

    async def close(self) -> None:
        """Revoke the lease, which deletes its keys. If no server can be reached, the lease expires instead."""
        await super().close()

    async def __aenter__(self) -> Self:
        (await super().__aenter__()).keep_alive()
        return self


class AsyncLock:
    """A distributed lock, returned by ``AsyncClient.lock``.

    Use the lock in an ``async with`` statement, or call ``acquire`` and ``release``. The lock can be acquired again
    after it is released, but it is not reentrant. Tasks that share this object hold the lock one at a time.

    ``await lock`` also acquires the lock. The same task can continue that acquisition in an ``async with`` block.

    If the lock is lost, the ``async with`` block is cancelled and raises ``LeaseLost``. After a loss, the object cannot
    be acquired again until it is released.
    """

    def __init__(self, space: Namespace, name: Text, value: Text, ttl: int, wait: float | None) -> None:
        self._locking: ReusableLock[asyncio.Event] = ReusableLock(
            space, name, value, ttl, TaskMutex(), asyncio.Event, current_caller
        )
        self._wait = wait
        self._bodies: dict[Block, Body] = {}

    @property
    def lost(self) -> asyncio.Event:
        """An event that is set when the lock is lost.

        The lock is lost if the client cannot reach any server before the lock's lease expires, if the lock's key is
        deleted, or if the client is closed.

        Raises:
            NotHeld: If the lock has never been acquired.
        """
        return self._locking.lost

    async def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquire the lock.

        Args:
            blocking: If false, return False instead of waiting when the lock is already held.
            timeout: Maximum number of seconds to wait, or -1 to wait indefinitely. If None, use the ``wait`` value that
                was passed to ``AsyncClient.lock`` or ``AsyncClient.campaign``.

        Returns:
            True if the lock was acquired. False if the timeout expired, or if ``close`` interrupted the wait.

        Raises:
            ValueError: If ``timeout`` is set although ``blocking`` is false, or if ``timeout`` is negative and not -1.
            LeaseLost: If this object has lost the lock, and has not been released since.
            Unavailable: If a request is still unanswered 2 seconds after the timeout, or after 5 seconds for a call
                that does not wait. The client's own timeout also applies to each request.
        """
        try:
            wait = resolve_timeout(blocking, timeout, self._wait)
            await self._locking.acquire(wait)
        except NotAcquired:
            return False
        return True

    async def release(self) -> None:
        """Release the lock.

        Raises:
            NotHeld: If the lock is not held.
            LeaseLost: If the lock was lost before this call. The object is released nevertheless.
        """
        await self._locking.release()

    def locked(self) -> bool:
        """Return whether this object currently holds the lock."""
        return self._locking.is_held

    @property
    def token(self) -> int:
        """The fencing token, which is greater than the token of every previous holder.

        Send the token to the protected system, and have that system reject any token lower than the highest it has
        seen.

        Raises:
            NotHeld: If the lock has never been acquired.
        """
        return self._locking.holder.token

    def held(self) -> Comparison:
        """Return a condition for ``txn().when(...)`` that is true only while this object holds the lock.

        Raises:
            NotHeld: If the lock has never been acquired.
        """
        return self._locking.holder.guard()

    async def close(self) -> None:
        """Release the lock if it is held, and interrupt the tasks that are waiting for it through this object."""
        await self._locking.close()

    def __await__(self) -> Generator[object, None, Self]:
        return self._acquire_once().__await__()

    async def _acquire_once(self) -> Self:
        awaited = self._awaited()
        if awaited is None or awaited.caller is not current_caller():
            (await self._locking.acquire(self._wait)).is_awaited = True
        return self

    def _awaited(self) -> Acquisition | None:
        """Return the acquisition that ``await lock`` has made, if it holds the lock and has no block yet."""
        current = self._locking.current
        return current if current is not None and current.is_awaited and self.locked() else None

    async def __aenter__(self) -> Self:
        acquisition = self._awaited()
        if acquisition is not None and isinstance(acquisition.caller, asyncio.Task) and acquisition.caller.done():
            raise RuntimeError(  # After ``await asyncio.gather(lock)``, the caller would wait for itself.
                "this lock is held by `await lock` in a task that has ended, so another task cannot enter it. To "
                "acquire a lock in one task and use it in another, call `client.acquire`"
            )
        if acquisition is None or acquisition.caller is not current_caller():
            acquisition = await self._locking.acquire(self._wait)
        body = Body()
        self._locking.enter_block(acquisition, block := Block(current_caller(), body.cancel))
        self._bodies[block] = body
        await body.enter()
        if self.lost.is_set():  # the lock was lost before the block could be cancelled
            body.cancel()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        block = self._locking.block_to_exit()
        try:
            if block is not None:
                await self._bodies.pop(block).leave(kind, error, trace)
        finally:
            await self._locking.exit_block(block)


class AsyncLeadership(AsyncLock):
    """The leader role in an election, returned by ``AsyncClient.campaign``.

    Acquire and release the role like an ``AsyncLock``.
    """

    async def proclaim(self, value: Text) -> None:
        """Change the value that this client publishes as the elected leader, without a new election.

        Args:
            value: Value that ``AsyncClient.leader`` and ``AsyncClient.observe`` return from now on.

        Raises:
            NotHeld: If this object has never won the election.
            LeaseLost: If this object is no longer the leader.
            OutcomeUnknown: If the request was sent and no response arrived.
        """
        await self._locking.holder.proclaim(value)


class AsyncObservation(AsyncResource):
    """An asynchronous iterator over the leaders of an election, returned by ``AsyncClient.observe``."""

    def __init__(self, space: Namespace, name: Text) -> None:
        self._observing = LeaderWatch(space, name)
        self._transport = space.session.transport

    async def _open(self) -> None:
        await _throttle(self._transport)
        await self._observing.open()
        close_when_dropped(self, self._transport, self._observing.close)

    async def close(self) -> None:
        """Stop watching the election and end any iteration over it."""
        self._observing.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Item | None:
        """Wait for the next leader change. Return the leader, or None if there is no leader.

        Raises EtcdError if the server rejects a request, for example because the user may not read the election's keys.
        A lost watch connection raises no error, because the watch resumes automatically.
        """
        await self
        found = await self._observing.next()
        if found is None:
            raise StopAsyncIteration
        return found[0]


class AsyncRegistration(AsyncReusable):
    """A registered service instance, returned by ``AsyncClient.register``."""

    def __init__(self, space: Namespace, service: Text, instance: Instance, ttl: int) -> None:
        super().__init__(space)
        self._make = partial(RegisteredKey, space, service, instance, ttl)
        self._registered = self._make()

    async def _start(self) -> None:
        await self._registered.open()

    async def _end(self) -> None:
        ended, self._registered = self._registered, self._make()
        await ended.close()

    async def close(self) -> None:
        """Deregister the instance."""
        await super().close()


class AsyncLiveMapping(Readable[V], AsyncReusable):
    """A read-only cache of all keys with a prefix, returned by ``AsyncClient.mapping`` and ``AsyncClient.services``.

    A background task keeps the mapping up to date. Reading the mapping before it is opened raises ``NotHeld``.
    """

    def __init__(self, space: Namespace, prefix: Text, load: Callable[[bytes], V], on_change: OnChange[V]) -> None:
        self._changed = asyncio.Event()
        super().__init__(space)
        notify = partial(self._notify, self._changed)
        guard = threading.RLock()  # Other threads may read the mapping.
        self._make = partial(
            PrefixCache[V], space, prefix, require_sync_function(load, "load"), on_change, notify, guard
        )
        self._has_user_callbacks = has_user_callbacks(load, on_change)

    def __hash__(self) -> int:
        return id(self)  # ``asyncio.gather`` uses its arguments as dictionary keys

    async def _start(self) -> None:
        await _throttle(self._session.transport)
        cache = self._make()
        await cache.open()
        self._copy = cache
        if not self._has_user_callbacks:
            cache.cancel_finalizer = close_when_dropped(self, self._session.transport, cache.stop_watching)
        cache.start_watching()

    async def _end(self) -> None:
        if self._copy is not None:
            await self._copy.close()

    @staticmethod
    def _notify(changed: asyncio.Event) -> None:  # a bound method would keep a dropped mapping alive
        changed.set()
        changed.clear()

    async def wait_for(self, predicate: Callable[[], bool], timeout: float | None = None) -> bool:
        """Wait until a condition is true.

        Args:
            predicate: Function without arguments. It is called immediately and after each change.
            timeout: Maximum number of seconds to wait, or None to wait indefinitely.

        Returns:
            True if the condition is true, or False if the timeout expired.

        Raises:
            TypeError: If ``predicate`` is an ``async def`` function.
        """
        require_sync_function(predicate, "predicate")
        self._session.check_not_forked()
        try:
            async with asyncio.timeout(timeout):
                while not predicate():
                    await self._changed.wait()
        except TimeoutError:
            return predicate()
        return True

    async def close(self) -> None:
        """Stop updating the mapping. The last contents remain readable."""
        await super().close()
