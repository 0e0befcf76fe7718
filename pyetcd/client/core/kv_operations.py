"""The client's non-streaming key-value operations, such as get and put."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .argument_validation import validate_int, validate_revision
from .failures import OutcomeUnknown
from .key_codec import Range, Text, to_bytes
from .key_value_types import Item, to_item
from .leases import ClientLease
from .rpc_methods import DELETE, PUT, RANGE, READ_ONLY_TXN, TXN, Message, Method
from .session import Namespace
from .transactions import LeaseOrId, Outcome, TxnBuilder, count_request, lease_id, only_reads, to_outcome

A = TypeVar("A")
V = TypeVar("V", str, bytes, str | None, bytes | None)


class Store:
    """The key-value operations of one client. Every method can raise EtcdError."""

    def __init__(self, space: Namespace) -> None:
        self._space = space
        self._session, self._names = space

    async def get(self, key: Text, *, revision: int = 0) -> Item | None:
        """Read one key.

        Args:
            key: Key to read.
            revision: Revision to read at, or 0 for the current revision.

        Returns:
            The key's item, or None if the key does not exist.

        Raises:
            Compacted: If ``revision`` has been compacted.
            FutureRevision: If ``revision`` does not exist yet.
        """
        request = rpc.RangeRequest(key=self._names.encode(key), revision=validate_revision(revision))
        found = (await self._session.call(RANGE, request)).kvs
        return to_item(found[0], self._names) if found else None

    async def count(self, prefix: Text = "", *, revision: int = 0) -> int:
        """Count the keys with a prefix.

        Args:
            prefix: Key prefix. An empty prefix selects all keys in the client's namespace.
            revision: Revision to count at, or 0 for the current revision.

        Returns:
            The number of keys.

        Raises:
            Compacted: If ``revision`` has been compacted.
            FutureRevision: If ``revision`` does not exist yet.
        """
        request = count_request(self._names, prefix)
        request.revision = validate_revision(revision)
        return (await self._session.call(RANGE, request)).count

    async def put(self, key: Text, value: Text, *, lease: LeaseOrId = None, ttl: int | None = None) -> int:
        """Create or overwrite a key.

        Args:
            key: Key to write.
            value: Value to store.
            lease: Lease or lease ID to attach. The key is deleted when the lease expires or is revoked.
            ttl: Seconds after which the key expires. The client grants a separate lease for the key.

        Returns:
            The revision of the write.

        Raises:
            ValueError: If both ``lease`` and ``ttl`` are set, or if ``ttl`` is less than 1.
            LeaseNotFound: If the lease has expired or does not exist.
            OutcomeUnknown: If the request was sent and no response arrived.
        """
        put = rpc.PutRequest(key=self._names.encode(key), value=to_bytes(value), lease=lease_id(lease))
        return (await self._write(PUT, put, put, ttl)).header.revision

    async def put_if_absent(self, key: Text, value: Text, *, lease: LeaseOrId = None, ttl: int | None = None) -> bool:
        """Create a key if it does not exist.

        Args:
            key: Key to create.
            value: Value to store.
            lease: Lease or lease ID to attach, as for ``put``.
            ttl: Seconds after which the key expires, as for ``put``.

        Returns:
            True if the key was created, or False if it already existed. An existing key is not modified.

        Raises:
            ValueError: If both ``lease`` and ``ttl`` are set, or if ``ttl`` is less than 1.
            LeaseNotFound: If the lease has expired or does not exist.
            OutcomeUnknown: If the request was sent and no response arrived.
        """
        request = compare_and_swap_request(self._names.encode(key), to_bytes(value), 0)
        request.ClearField("failure")
        put = request.success[0].request_put
        put.lease = lease_id(lease)
        return (await self._write(TXN, request, put, ttl)).succeeded

    def _write(self, method: Method[A], request: Message, put: rpc.PutRequest, ttl: int | None) -> Awaitable[A]:
        """Send ``request``, which is either ``put`` itself or a transaction that contains it."""
        self._session.unused_locks.warn_before_write()
        return self._session.call(method, request) if ttl is None else self._write_with_ttl(method, request, put, ttl)

    async def _write_with_ttl(self, method: Method[A], request: Message, put: rpc.PutRequest, ttl: int) -> A:
        """Grant a lease for ``put``, and send ``request``. If the key is definitely not stored, revoke the lease.

        Raises ValueError if ``put`` already has a lease, or if ``ttl`` is less than 1.
        """
        if put.lease:
            raise ValueError("cannot specify both lease and ttl: a key expires either with its lease or after its ttl")
        now = self._session.transport.now
        end = now() + self._session.timeout
        grant = ClientLease(self._session)
        await grant.open(validate_int(ttl, "ttl", minimum=1))
        put.lease = grant.id
        try:
            response = await self._session.call(method, request, timeout=end - now())
        except (errors.Unavailable, OutcomeUnknown):  # the key may have been written, and an unused lease just expires
            raise
        except errors.EtcdError:
            await grant.close()
            raise
        if isinstance(response, rpc.TxnResponse) and not response.succeeded:
            await grant.close()
        return response

    async def delete(self, key: Text) -> bool:
        """Delete one key.

        Args:
            key: Key to delete.

        Returns:
            True if the key was deleted, or False if it did not exist.

        Raises:
            OutcomeUnknown: If the request was sent and no response arrived.
        """
        return bool(await self._delete(Range(self._names.encode(key))))

    async def delete_prefix(self, prefix: Text) -> int:
        """Delete all keys with a prefix.

        Args:
            prefix: Key prefix. An empty prefix deletes all keys in the client's namespace.

        Returns:
            The number of deleted keys.

        Raises:
            OutcomeUnknown: If the request was sent and no response arrived.
        """
        return await self._delete(self._names.prefix_range(prefix))

    async def _delete(self, keys: Range) -> int:
        request = rpc.DeleteRangeRequest(key=keys.key, range_end=keys.end)
        self._session.unused_locks.warn_before_write()
        return (await self._session.call(DELETE, request)).deleted

    async def change(self, key: Text, function: Callable[[bytes | None], V | Awaitable[V]]) -> V:
        """Update a key with a compare-and-swap loop, so that no concurrent write is lost.

        The key keeps its lease.

        Args:
            key: Key to update.
            function: Function that receives the current value, or None if the key does not exist. The function returns
                the new value, or None to leave the key unchanged. The function is called again if another client
                modifies the key before the new value is written. An ``async def`` function is allowed.

        Returns:
            The last result of ``function``.

        Raises:
            OutcomeUnknown: If the write was sent and no response arrived.
        """
        self._session.unused_locks.warn_before_write()
        full = self._names.encode(key)
        current = (await self._session.call(RANGE, rpc.RangeRequest(key=full))).kvs
        while True:
            result = function(current[0].value if current else None)
            new = await result if isinstance(result, Awaitable) else result
            if new is None:
                return new
            revision = current[0].mod_revision if current else 0
            response = await self._session.call(TXN, compare_and_swap_request(full, to_bytes(new), revision))
            if response.succeeded:
                return new
            current = response.responses[0].response_range.kvs

    async def revision(self) -> int:
        """Return the current revision of the store.

        Every write that was acknowledged before this call has this revision or an earlier revision.
        """
        request = rpc.RangeRequest(key=self._names.prefix_range("").key, keys_only=True)
        return (await self._session.call(RANGE, request)).header.revision

    async def leader(self, name: Text) -> Item | None:
        """Look up the current leader of an election.

        Args:
            name: Name of the election.

        Returns:
            An item with the leader's key and the value that the leader published, or None if there is no leader.
        """
        first, end = self._names.prefix_range(to_bytes(name) + b"/")
        oldest = rpc.RangeRequest(
            key=first, range_end=end, limit=1,
            sort_order=rpc.RangeRequest.ASCEND, sort_target=rpc.RangeRequest.CREATE,
        )  # fmt: skip
        found = (await self._session.call(RANGE, oldest)).kvs
        return to_item(found[0], self._names) if found else None


async def commit(space: Namespace, builder: TxnBuilder) -> Outcome:
    """Send the transaction that ``builder`` describes, and return its outcome."""
    request = builder.request(space.names)
    method = READ_ONLY_TXN if only_reads(request) else TXN
    if method is TXN:
        space.session.unused_locks.warn_before_write()
    response = await space.session.call(method, request)
    return to_outcome(response, space.names)


def compare_and_swap_request(key: bytes, value: bytes, revision: int) -> rpc.TxnRequest:
    """Build a compare-and-swap: put the value if the key's mod revision is ``revision``, or else read the key.

    A ``revision`` of 0 requires that the key does not exist.
    """
    same = rpc.Compare(key=key, target=rpc.Compare.MOD, result=rpc.Compare.EQUAL, mod_revision=revision)
    put = rpc.PutRequest(key=key, value=value, ignore_lease=bool(revision))
    return rpc.TxnRequest(
        compare=[same],
        success=[rpc.RequestOp(request_put=put)],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=key))],
    )
