"""Synchronous watches, leases, locks, elections, registrations and live mappings. Each is a context manager."""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Self, TypeVar

from pyetcd.client.core.callback_validation import require_sync_function, wrap_sync_callback
from pyetcd.client.core.election_observer import LeaderWatch
from pyetcd.client.core.failures import ClientClosed, NotAcquired
from pyetcd.client.core.finalizers import close_when_dropped, has_user_callbacks
from pyetcd.client.core.key_codec import Text
from pyetcd.client.core.key_value_types import Change, Item
from pyetcd.client.core.leases import ClientLease, require_granted
from pyetcd.client.core.locks import Block, ReusableLock, resolve_timeout
from pyetcd.client.core.prefix_cache import OnChange, PrefixCache, Readable
from pyetcd.client.core.service_registration import Instance, RegisteredKey
from pyetcd.client.core.session import Namespace
from pyetcd.client.core.transactions import Comparison
from pyetcd.client.core.watching import ResumingWatch
from pyetcd.client.current_caller import current_caller

from .coroutine_runner import run
from .local_mutex import ThreadMutex

V = TypeVar("V")


class Resource:
    """A resource that is closed when its ``with`` block exits."""

    _has_exited = False

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        if self._has_exited:
            raise ClientClosed(
                f"this {type(self).__name__} was closed at the end of a `with` block and cannot be reused. To make "
                "another one, call the client method that created this object again"
            )
        return self

    def __exit__(self, *_: object) -> None:
        self._has_exited = True
        self.close()


class Reusable(Resource):
    """A resource that is opened by ``open`` or ``with``, and that can be opened again after ``close``.

    If several ``with`` blocks use the resource, the last block that exits closes it.
    """

    _is_open = False
    _is_shareable = True

    def __init__(self, space: Namespace) -> None:
        self._session = space.session
        self._opening = threading.Lock()
        self._blocks = 0  # the number of ``with`` blocks that use this resource
        self._counting = threading.Lock()

    def _is_active(self) -> bool:
        return self._is_open

    def _start(self) -> None:
        raise NotImplementedError

    def _end(self) -> None:
        raise NotImplementedError

    def open(self) -> Self:
        """Open the resource if it is not already open, and return it."""
        self._session.check_not_forked()
        with self._opening:
            if not self._is_active():
                self._start()
                self._is_open = True
        return self

    def close(self) -> None:
        """Close the resource and release its state on the server."""
        self._is_open = False
        self._end()

    def __enter__(self) -> Self:
        with self._counting:
            if self._blocks and not self._is_shareable:
                raise RuntimeError(
                    f"this {type(self).__name__} is already in use by another `with` block. "
                    "Create a separate object for each block"
                )
            self.open()
            self._blocks += 1
        return self

    def __exit__(self, *_: object) -> None:
        with self._counting:
            self._blocks = max(0, self._blocks - 1)  # ``ExitStack.push`` exits without entering
            if not self._blocks:
                self.close()


class Watch(Resource):
    """An iterator over the changes of watched keys, returned by ``Client.watch``.

    Calling ``close`` from any thread ends the iteration. A closed watch cannot be reopened, not even by another
    ``with`` statement. A watch also closes when it is garbage-collected. If its member stops responding, the watch
    fails over after about 15 seconds.
    """

    def __init__(self, watching: ResumingWatch) -> None:
        self._watching = watching
        run(watching.open())
        close_when_dropped(self, watching.transport, watching.close)

    def __enter__(self) -> Self:
        return self

    def close(self) -> None:
        """Cancel the watch and end any iteration over it."""
        self._watching.close()

    def next(self, timeout: float | None = None) -> Change:
        """Wait for the next change.

        Args:
            timeout: Maximum number of seconds to wait, or None to wait indefinitely.

        Returns:
            The next change.

        Raises:
            TimeoutError: If no change arrives in time. The watch stays open, and no change is lost.
            Compacted: If undelivered changes were compacted.
            ClientClosed: If the watch or the client is closed.
        """
        change = run(self._watching.next(timeout))
        if change is None:
            raise ClientClosed("the watch is closed")
        return change

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        """Wait for the next change, and return it.

        Raises EtcdError if the watch fails. For example, the error is Compacted if a compaction removed changes before
        the watch received them.
        """
        change = run(self._watching.next())
        if change is None:
            raise StopIteration
        return change


class Lease(Reusable):
    """A lease, returned by ``Client.lease``. Keys attached to a lease are deleted when it expires or is revoked.

    The lease is granted when this object is created. A ``with`` statement keeps the lease alive and revokes it on exit.
    If you then use the same object in another ``with`` statement, a new lease is granted.
    """

    _is_shareable = False

    def __init__(self, space: Namespace, ttl: int) -> None:
        super().__init__(space)
        self._lost = threading.Event()
        self._seconds = ttl
        self._latest: ClientLease | None = None
        self.open()

    def _start(self) -> None:
        if self._latest is not None:
            self._lost = threading.Event()
        grant = ClientLease(self._session, self._lost.set)
        run(grant.open(self._seconds))
        self._latest = grant

    def _end(self) -> None:
        if self._latest is not None:
            run(self._latest.close())

    def _is_active(self) -> bool:
        return self._is_open and self._grant.left > 0

    @property
    def _grant(self) -> ClientLease:
        self._session.check_not_forked()
        return require_granted(self._latest)

    @property
    def lost(self) -> threading.Event:
        """An event that is set if the lease is lost while the client keeps it alive.

        The lease is lost if no server can be reached in time, if it is revoked externally, or if the client is closed.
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
        """The seconds until the lease expires unless it is renewed, or 0 if it has ended. No request is sent."""
        return self._grant.left

    def keep_alive(self) -> None:
        """Renew the lease in a background thread until ``close`` is called or the lease is lost."""
        self._grant.keep_alive()

    def renew(self) -> None:
        """Renew the lease once, which resets its remaining time to the full TTL.

        Raises:
            LeaseLost: If the lease has expired or was revoked.
        """
        run(self._grant.renew())

    def close(self) -> None:
        """Revoke the lease, which deletes its keys. If no server can be reached, the lease expires instead."""
        super().close()

    def __enter__(self) -> Self:
        super().__enter__()._grant.keep_alive()
        return self


class Lock(Resource):
    """A distributed lock, returned by ``Client.lock``.

    Use the lock in a ``with`` statement, or call ``acquire`` and ``release``. The lock can be acquired again after it
    is released, but it is not reentrant. Threads that share this object hold the lock one at a time.

    After a loss, the object cannot be acquired again until it is released.
    """

    def __init__(self, space: Namespace, name: Text, value: Text, ttl: int, wait: float | None) -> None:
        self._locking: ReusableLock[threading.Event] = ReusableLock(
            space, name, value, ttl, ThreadMutex(), threading.Event, current_caller
        )
        self._wait = wait

    @property
    def lost(self) -> threading.Event:
        """An event that is set when the lock is lost.

        The lock is lost if the client cannot reach any server before the lock's lease expires, if the lock's key is
        deleted, or if the client is closed. The client notices a deleted key within about a third of the TTL.

        Raises:
            NotHeld: If the lock has never been acquired.
        """
        return self._locking.lost

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquire the lock.

        Args:
            blocking: If false, return False instead of waiting when the lock is already held.
            timeout: Maximum number of seconds to wait, or -1 to wait indefinitely. If None, use the ``wait`` value that
                was passed to ``Client.lock`` or ``Client.campaign``.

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
            run(self._locking.acquire(wait))
        except NotAcquired:
            return False
        return True

    def release(self) -> None:
        """Release the lock.

        Raises:
            NotHeld: If the lock is not held.
            LeaseLost: If the lock was lost before this call. The object is released nevertheless.
        """
        run(self._locking.release())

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

    def close(self) -> None:
        """Release the lock if it is held, and interrupt any threads that are waiting to acquire this Lock object."""
        run(self._locking.close())

    def __enter__(self) -> Self:
        self._locking.enter_block(run(self._locking.acquire(self._wait)), Block(current_caller()))
        return self

    def __exit__(self, *_: object) -> None:
        run(self._locking.exit_block(self._locking.block_to_exit()))


class Leadership(Lock):
    """Leadership of an election, returned by ``Client.campaign``. Acquire and release it like a ``Lock``."""

    def proclaim(self, value: Text) -> None:
        """Change the leader's value without a new election.

        Args:
            value: Value that ``Client.leader`` and ``Client.observe`` return from now on.

        Raises:
            NotHeld: If this candidate has never been elected.
            LeaseLost: If this candidate is no longer the leader.
            OutcomeUnknown: If the request was sent and no response arrived.
        """
        run(self._locking.holder.proclaim(value))


class Observation(Resource):
    """An iterator over the leaders of an election, returned by ``Client.observe``.

    Calling ``close`` from any thread ends the iteration.
    """

    def __init__(self, space: Namespace, name: Text) -> None:
        self._observing = LeaderWatch(space, name)
        run(self._observing.open())
        close_when_dropped(self, space.session.transport, self._observing.close)

    def close(self) -> None:
        """Stop watching the election and end any iteration over it."""
        self._observing.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Item | None:
        """Wait for the next leader change. Return the leader, or None if there is no leader.

        Raises EtcdError if the server rejects a request, for example because the user may not read the election's keys.
        A lost watch connection raises no error, because the watch resumes automatically.
        """
        found = run(self._observing.next())
        if found is None:
            raise StopIteration
        return found[0]


class Registration(Reusable):
    """A registered service instance, returned by ``Client.register``.

    The instance stays registered until its last ``with`` block exits. If its key is deleted, the client restores the
    key at the next lease renewal, which requires permission to read the key.
    """

    def __init__(self, space: Namespace, service: Text, instance: Instance, ttl: int) -> None:
        super().__init__(space)
        self._make = partial(RegisteredKey, space, service, instance, ttl)
        self._registered = self._make()
        self.open()

    def _start(self) -> None:
        run(self._registered.open())

    def _end(self) -> None:
        ended, self._registered = self._registered, self._make()
        run(ended.close())

    def close(self) -> None:
        """Deregister this service instance."""
        super().close()


class LiveMapping(Readable[V], Reusable):
    """A read-only cache of all keys with a prefix, returned by ``Client.mapping`` and ``Client.services``.

    A background thread keeps the mapping up to date. A single read, such as ``items()``, sees either all changes of a
    revision or none of them.

    The mapping stays open until its last ``with`` block exits. Without a ``load`` or ``on_change`` function, it also
    closes when it is garbage-collected. ``on_change`` can close the mapping or the client.

    After a reconnection, the mapping compares its number of keys and its newest write with the server's history. If
    they differ because the cluster was restored, it reloads and calls ``on_change`` for each difference. ``observe``
    also reloads. etcd 3.6 and earlier may read the whole prefix for this check. A restore that raises the revision
    and compacts the history always causes a reload.
    """

    def __init__(self, space: Namespace, prefix: Text, load: Callable[[bytes], V], on_change: OnChange[V]) -> None:
        self._changed = threading.Condition()
        super().__init__(space)
        self._make = partial(
            PrefixCache[V],
            space,
            prefix,
            require_sync_function(load, "load"),
            wrap_sync_callback(on_change),
            partial(self._notify, self._changed),
            threading.RLock(),
        )
        self._has_user_callbacks = has_user_callbacks(load, on_change)
        self.open()

    def _start(self) -> None:
        copy = self._make()
        run(copy.open())
        self._copy = copy
        if not self._has_user_callbacks:
            copy.cancel_finalizer = close_when_dropped(self, self._session.transport, copy.stop_watching)
        copy.start_watching()

    def _end(self) -> None:
        if self._copy is not None:
            run(self._copy.close())

    @staticmethod
    def _notify(changed: threading.Condition) -> None:  # a bound method would keep a dropped mapping alive
        with changed:
            changed.notify_all()

    def wait_for(self, predicate: Callable[[], bool], timeout: float | None = None) -> bool:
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
        with self._changed:
            return self._changed.wait_for(predicate, timeout)

    def close(self) -> None:
        """Stop updating the mapping. The last contents remain readable."""
        super().close()
