"""The wait queue for locks and elections.

The queue uses the same algorithm as etcd (docs/protocol/concurrency.md#standing-in-line).

Each waiting client puts a leased key under a shared prefix, and the client with the oldest key holds the lock. These
locks are therefore compatible with ``etcdctl lock``, Go's ``concurrency`` package and etcd's Lock service.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Protocol

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .argument_validation import validate_seconds
from .failures import IncompatibleLock, LeaseLost, NotAcquired, OutcomeUnknown
from .key_codec import Range, Text, to_bytes
from .leases import ClientLease
from .rpc_methods import READ_ONLY_TXN, TXN
from .session import GRACE_SECONDS, Namespace
from .transactions import Comparison, create_revision, get
from .transport import timeout_or_none
from .watching import ResumingWatch

TRY_LOCK_SECONDS = 5.0  # time for the requests of an attempt that does not wait for the holder
CANCEL_POLL_SECONDS = 0.2
ETCD3_PREFIX = b"/locks/"  # A lock of python-etcd3 is a single leased key with this prefix.


class Event(Protocol):
    """The interface that ``threading.Event`` and ``asyncio.Event`` have in common."""

    def set(self) -> object: ...
    def is_set(self) -> bool: ...


class Candidate:
    """One client's attempt to acquire a lock or win an election.

    The callback ``on_lost`` is called if the client loses its lease or its key while holding the lock. Setting
    ``cancel`` ends the wait for the lock.
    """

    def __init__(
        self, space: Namespace, name: Text, value: Text, on_lost: Callable[[], None], cancel: Event | None = None
    ) -> None:
        self.key = b""  # without the client's prefix
        self.token = 0
        self._space, self._on_lost, self._cancel = space, on_lost, cancel
        self._session, self._names = space
        self._name, self._value = to_bytes(name) + b"/", to_bytes(value)
        self._grant = ClientLease(space.session)
        self._watching: ResumingWatch | None = None
        self._closed = False
        self._request_deadline = inf
        self._etcd3_key: bytes | None = ETCD3_PREFIX + to_bytes(name)  # None if the user may not read it

    @property
    def holds_lock(self) -> bool:
        """Whether this object has acquired the lock and still holds the lock."""
        return not self._closed and not self._grant.lost and self._grant.left > 0

    async def open(self, ttl: int, wait: float | None) -> None:
        """Acquire the lock by joining its queue of waiters and waiting to reach the front.

        ``ttl`` is the TTL of this waiter's lease. ``wait`` is the timeout in seconds, or None to wait indefinitely.

        Raises NotAcquired if the wait times out or ``close`` is called, and another EtcdError if a request fails.
        """
        seconds = max(0.0, validate_seconds(wait, "wait"))
        deadline = self._session.transport.now() + seconds
        self._request_deadline = deadline + (GRACE_SECONDS if seconds else TRY_LOCK_SECONDS)
        while not await self._try_acquire(ttl, deadline):
            pass
        self._grant.on_lost = self._on_lost
        self._grant.check_key = self._check_key
        if self._grant.lost:  # the lease was lost before the callback was installed
            self._on_lost()

    async def _try_acquire(self, ttl: int, deadline: float) -> bool:
        """Join the lock's queue of waiters with a new lease, and wait to reach the front.

        Return True once the lock is acquired, or False if the lease is lost during the wait.
        """
        self._check_open()
        self._grant = ClientLease(self._session)
        self._grant.repeats_revocation = True  # Until then, its key blocks the queue.
        try:
            await self._grant.open(ttl, timeout=self._request_timeout())
            self._grant.keep_alive()
            self._check_open()
            self.key = self._name + f"{self._grant.id:x}".encode()
            self.token = await self._enqueue()
            while older := await self._predecessor():
                await self._wait_for_deletion(older, deadline)
            self._check_open()
            self._check_lease()
        except errors.LeaseNotFound:
            await self._grant.close()
            self._check_open()
            return False
        except errors.Unavailable:
            self._session.transport.start(self._grant.close())  # the caller's time is up
            raise
        except OutcomeUnknown as error:  # The revocation deletes the key if it was written, so a retry is safe.
            self._session.transport.start(self._grant.close())
            raise errors.Unavailable(str(error)) from None
        except BaseException:
            await self._grant.close()
            raise
        return True

    def _request_timeout(self) -> float:
        return min(self._session.timeout, self._request_deadline - self._session.transport.now())

    async def _check_key(self, timeout: float) -> None:
        request = rpc.TxnRequest(compare=[self._key_exists()(self._names)], success=[get(self.key)(self._names)])
        # The read makes the transaction linearizable. Without it, a lagging member could report the key as missing.
        if not (await self._session.call(READ_ONLY_TXN, request, timeout=timeout, background=True)).succeeded:
            raise LeaseLost(f"the lock was lost because its key {self.key!r} was deleted")

    def _check_open(self) -> None:
        if self._closed:
            raise NotAcquired("the lock or election campaign was closed while the client was waiting for its turn")
        if self._cancel is not None and self._cancel.is_set():
            raise NotAcquired(
                f"the wait for {self._name[:-1].decode(errors='replace')!r} was canceled by the `cancel` event"
            )

    def _check_lease(self) -> None:
        """Raise LeaseLost if the renewals have ended. The key can still exist, because a restart extends leases."""
        if not self.holds_lock:
            raise LeaseLost("the lease was lost while the client was waiting for its turn")

    async def close(self) -> None:
        """Stop waiting for the lock, or release the lock if it is already held.

        If a call to ``open()`` is waiting for the lock, that call is interrupted, even on another thread.
        """
        if self._session.is_inherited:  # the parent process owns this resource
            return
        self._closed = True
        if self._watching is not None:
            self._watching.close()
        await self._grant.close()

    async def proclaim(self, value: Text) -> None:
        """Set the value that observers of the election see for the current leader.

        Raises EtcdError on failure. For example, the error is LeaseLost if this client is no longer the leader.
        """
        put = rpc.PutRequest(key=self._names.encode(self.key), value=to_bytes(value), lease=self._grant.id)
        request = rpc.TxnRequest(compare=[self._key_exists()(self._names)], success=[rpc.RequestOp(request_put=put)])
        if not (await self._session.call(TXN, request, idempotent=True)).succeeded:
            raise LeaseLost("election: not leader")

    async def _enqueue(self) -> int:
        """Join the queue for a lock or election by creating a key, and return the key's create revision.

        If an interrupted earlier attempt has already created the key, the existing key is used.
        """
        key = self._names.encode(self.key)
        put = rpc.PutRequest(key=key, value=self._value, lease=self._grant.id)
        request = rpc.TxnRequest(
            compare=[(create_revision(self.key) == 0)(self._names)],
            success=[rpc.RequestOp(request_put=put)],
            failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=key))],
        )
        response = await self._session.call(TXN, request, idempotent=True, timeout=self._request_timeout())
        return (
            response.header.revision
            if response.succeeded
            else response.responses[0].response_range.kvs[0].create_revision
        )

    def guard(self) -> Comparison:
        """Return the condition of ``held()``. It is false after a loss or a release, even if the key still exists."""
        return self._key_exists() if self.holds_lock else create_revision(self.key) < 0

    def _key_exists(self) -> Comparison:
        return create_revision(self.key) == self.token

    async def _predecessor(self) -> rpc.RangeResponse | None:
        """Return a Range response with the key directly ahead of this client's key in the lock or election queue.

        Return None if this client is first in the queue. Raises LeaseLost if this client's key was deleted, and
        IncompatibleLock if python-etcd3 holds the lock.
        """
        first, end = self._names.prefix_range(self._name)
        older = rpc.RangeRequest(
            key=first, range_end=end, max_create_revision=self.token - 1, limit=1, keys_only=True,
            sort_order=rpc.RangeRequest.DESCEND, sort_target=rpc.RangeRequest.CREATE,
        )  # fmt: skip
        response = await self._read_queue(older)
        if not response.succeeded:
            raise LeaseLost("etcdserver: requested lease not found")
        found = response.responses[0].response_range
        found.header.CopyFrom(response.header)
        return found if found.kvs else None

    async def _read_queue(self, older: rpc.RangeRequest) -> rpc.TxnResponse:
        """Send ``older`` if this candidate's key exists, and look for a lock of python-etcd3 in the same request."""
        request = rpc.TxnRequest(
            compare=[self._key_exists()(self._names)], success=[rpc.RequestOp(request_range=older)]
        )
        if self._etcd3_key is not None:
            request.success.append(get(self._etcd3_key)(self._names))
        try:
            response = await self._session.call(READ_ONLY_TXN, request, timeout=self._request_timeout())
        except errors.PermissionDenied:
            if self._etcd3_key is None:
                raise
            self._etcd3_key = None
            return await self._read_queue(older)
        for each in response.responses[1:]:
            # A candidate ahead in the queue may hold that key itself, to exclude python-etcd3 during a migration.
            if (found := each.response_range.kvs) and found[0].lease and not response.responses[0].response_range.kvs:
                raise IncompatibleLock(
                    f"python-etcd3 holds this lock with the key {self._names.decode(found[0].key)!r}, and its locks do "
                    "not exclude those of pyetcd.client. Stop the processes that use python-etcd3 for this lock"
                )
        return response

    async def _wait_for_deletion(self, predecessor: rpc.RangeResponse, deadline: float) -> None:
        """Wait until the key directly ahead of this candidate in the queue is deleted.

        The caller must then check the queue again. This method can also return without seeing a deletion, for example
        after a compaction.

        Args:
            predecessor: The Range response that contains the key to wait for.
            deadline: The time at which to give up (see ``Transport.now``).

        Raises:
            NotAcquired: If the deadline passes or ``close`` is called.
            EtcdError: If the watch on the key fails.
        """
        key, revision = Range(predecessor.kvs[0].key), predecessor.header.revision
        self._watching = watching = ResumingWatch(self._space, key, after=revision, rereads=True)
        try:
            self._check_open()  # a concurrent ``close`` may have closed only the previous watch
            step = inf if self._cancel is None else CANCEL_POLL_SECONDS
            while (left := deadline - self._session.transport.now()) > 0:
                with suppress(TimeoutError):
                    change = await watching.next(timeout_or_none(min(left, step)))
                    self._check_open()
                    if change is None or change.deleted:
                        return
                self._check_open()
        except errors.Compacted:
            return
        finally:
            watching.close()
        raise NotAcquired(
            f"timed out waiting for the lock or leadership: {self._names.decode(key.key)} is ahead in the queue"
        )
