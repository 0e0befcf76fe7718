"""An in-process client for the Lock and Election services (docs/protocol/concurrency.md).

etcd implements both services by running its own client library inside the member. This module behaves the same way:

- The services write the same log entries as an external client. They also read keys and wait like an external client.
- If an internal request fails, the caller receives the error message with the gRPC status code ``UNKNOWN``.
- Every operation runs as the user who sent the Lock or Election request.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeVar

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.concurrency.in_process_watcher import InternalWatch
from pyetcd.api.rpc.errors import status
from pyetcd.api.rpc.request_validation import check_delete, check_txn
from pyetcd.base.event_loop_interface import run_in_slices
from pyetcd.errors import Compacted, DamagedState, DeadlineExceeded, EtcdError
from pyetcd.member.member import Member
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.kv import to_query
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult
from pyetcd.state.apply.state_machine import has_put
from pyetcd.state.mvcc.range_types import RangeResult
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code

SESSION_TTL: Final = 60  # seconds
WAITS_FOR_OTHERS: Final = (b"/v3lockpb.Lock/Lock", b"/v3electionpb.Election/Campaign")
"""Unary methods whose response may have to wait for other clients."""
DELETE: Final = kv.Event.DELETE
_INT63: Final = (1 << 63) - 1

OnError = Callable[[EtcdError], object]
T = TypeVar("T")
OnApplied = Callable[[ApplyResult], object]


def waiter_key(prefix: bytes, lease: int) -> bytes:
    """Return the key that represents a waiting client in a lock or an election.

    ``lease`` is the ID of the client's lease.
    """
    return prefix + b"%x" % lease


def queue_range(prefix: bytes, order: rpc.RangeRequest.SortOrder, max_create_revision: int = 0) -> rpc.RangeRequest:
    """Return a Range request for one key in the queue of a lock or an election.

    Args:
        prefix: The common prefix of the queue's keys. It must end with a slash.
        order: ASCEND to get the key that was created first, or DESCEND to get the key that was created last.
        max_create_revision: If nonzero, keys that were created after this revision are ignored.
    """
    return rpc.RangeRequest(
        key=prefix,
        range_end=prefix[:-1] + b"0",
        limit=1,
        sort_order=order,
        sort_target=rpc.RangeRequest.CREATE,
        max_create_revision=max_create_revision,
    )


def holder_range(prefix: bytes) -> rpc.RangeRequest:
    """Return a Range request for the oldest key under ``prefix``.

    The keys under ``prefix`` form the queue of a lock or an election. The owner of the oldest key holds the lock or has
    won the election.
    """
    return queue_range(prefix, rpc.RangeRequest.ASCEND)


def key_values(result: RangeResult) -> Any:
    """Return the decoded KeyValue messages of a range result."""
    return rpc.RangeResponse.FromString(result.kvs.join()).kvs


class InternalClient:
    """An in-process client through which the Lock and Election services read and write keys.

    The methods pass their result to ``on_done``, and pass an error to ``on_error``. If ``on_error`` is omitted, an
    error fails the Lock or Election request that is being served.

    Attributes:
        waiting: The Lock, Campaign and Observe requests that are currently blocked. Each request maps to a function
            that stops its wait. ``end_all`` calls these functions at shutdown.
    """

    def __init__(self, member: Member, max_txn_ops: int, guard: Guard | None = None) -> None:
        self.member = member
        self.guard = guard or Guard(member)
        self.max_txn_ops = max_txn_ops
        self.waiting: dict[Call, Callable[[], object]] = {}

    def end_all(self, code: Code, text: str) -> None:
        """Fail every waiting Lock or Election request with the gRPC status ``code`` and the message ``text``.

        Each waiting client has a key in the queue of the lock or election. That key remains until its lease expires.
        """
        for call, stop in list(self.waiting.items()):
            stop()
            call.fail(code, text)

    # -- writing ------------------------------------------------------------------------------------------------

    def with_lease(self, call: Call, lease: int, on_done: Callable[[int], object]) -> None:
        """Pass the lease ID ``lease`` to ``on_done``. If ``lease`` is 0, grant a new lease and pass the new ID."""
        if lease:
            on_done(lease)
            return
        try:
            self.guard.check_authenticated(call)
        except EtcdError as error:
            fail_request(call, error)
            return
        request = rpc.LeaseGrantRequest(ID=self.member.next_request_id() & _INT63, TTL=SESSION_TTL)
        self._propose(call, "lease_grant", request, lambda _: on_done(request.ID), None)

    def txn(self, call: Call, request: rpc.TxnRequest, on_done: OnApplied, on_error: OnError | None = None) -> None:
        try:
            check_txn(request, self.max_txn_ops)
        except EtcdError as error:
            self._fail(call, error, on_error)
            return
        self._propose(call, "txn", request, partial(self._txn_applied, call, on_done, on_error), on_error)

    def _txn_applied(self, call: Call, on_done: OnApplied, on_error: OnError | None, applied: ApplyResult) -> None:
        if isinstance(applied, LargeApplyResult):  # A long queue or a large value makes the transaction run in steps.
            try:
                applied = ApplyResult(applied.revision, applied.body + b"".join(applied.pieces))
            except DamagedState as error:
                self._fail(call, error, on_error)
                return
        on_done(applied)

    def delete(self, call: Call, key: bytes, on_done: OnApplied) -> None:
        request = rpc.DeleteRangeRequest(key=key)
        try:
            check_delete(request)
        except EtcdError as error:
            self._fail(call, error, None)
            return
        self._propose(call, "delete_range", request, on_done, None)

    def _propose(self, call: Call, field: str, request: Any, on_done: OnApplied, on_error: OnError | None) -> None:
        done = partial(self._done, call, on_done, on_error)
        # A waiter's key is deleted after its client has left, and would otherwise block the lock or the election.
        is_cleanup = field == "delete_range" or (field == "txn" and not has_put(request))
        self.guard.propose(call, field, request.SerializeToString(), request, done, is_cleanup)

    def _done(
        self, call: Call, on_done: Callable[[T], object], on_error: OnError | None, result: T | EtcdError
    ) -> None:
        if isinstance(result, EtcdError):
            self._fail(call, result, on_error)
        else:
            on_done(result)

    def _fail(self, call: Call, error: EtcdError, on_error: OnError | None) -> None:
        if on_error is None:
            fail_request(call, error)
        else:
            on_error(error)

    # -- reading ------------------------------------------------------------------------------------------------

    def read(
        self, call: Call, r: rpc.RangeRequest, on_done: Callable[[RangeResult], object], on_error: OnError | None = None
    ) -> None:
        """Run the Range request ``r`` as a linearizable read, and pass the result to the callback ``on_done``.

        An error goes to the callback ``on_error``. If the client of ``call`` has disconnected, neither callback runs.
        """

        def confirmed(error: EtcdError | None) -> None:
            try:
                self.guard.check_read(call, r.key, r.range_end)
            except EtcdError as refused:
                error = error or refused
            if error is not None:
                self._fail(call, error, on_error)
            else:
                done = partial(self._done, call, on_done, on_error)
                store = self.member.store
                budget = store.values.budget
                run_in_slices(store.range_steps(to_query(r)), budget.resume_later, done, call, budget.advance)

        self.member.linearizable(confirmed, call, len(r.key) + len(r.range_end))


def fail_request(call: Call, error: EtcdError | str) -> None:
    """Fail a Lock or Election request with ``error``.

    As in etcd, the gRPC status is ``DEADLINE_EXCEEDED`` for an exceeded deadline and ``UNKNOWN`` for any other error.
    """
    code = Code.DEADLINE_EXCEEDED if isinstance(error, DeadlineExceeded) else Code.UNKNOWN
    call.fail(code, error if isinstance(error, str) else status(error)[1])


class QueueWait:
    """Waits until the caller is first in the queue of a lock or an election.

    The queue consists of the keys under ``prefix``, in order of creation. ``revision`` is the create revision of the
    caller's key. The caller is first when no older key remains.

    As in etcd, only the key directly ahead of the caller's key is watched.

    The callback ``on_done`` runs when the caller is first in the queue. The callback ``leave`` runs if the caller
    disconnects or an error occurs. ``leave`` must remove the caller's key from the queue.
    """

    __slots__ = ("_client", "_leave", "_on_done", "_predecessor", "_watch", "call")

    def __init__(
        self,
        client: InternalClient,
        call: Call,
        prefix: bytes,
        revision: int,
        on_done: Callable[[], object],
        leave: Callable[[], object],
    ) -> None:
        self._client = client
        self.call = call
        self._predecessor = queue_range(prefix, rpc.RangeRequest.DESCEND, revision - 1)
        self._on_done = on_done
        self._leave = leave
        self._watch: InternalWatch | None = None

    def start(self) -> None:
        if not self.call.open:
            self._leave()
            return
        self.call.on_cancel = self._cancelled
        self._client.waiting[self.call] = self.stop
        self._find_predecessor()

    def stop(self) -> None:
        """Stop waiting."""
        self._client.waiting.pop(self.call, None)
        self.call.on_cancel = None
        self._close_watch()

    def _find_predecessor(self) -> None:
        self._client.read(self.call, self._predecessor, self._found, self._failed)

    def _found(self, result: RangeResult) -> None:
        if not result.returned:
            self.stop()
            self._on_done()
            return
        predecessor = key_values(result)[0].key
        self._watch = InternalWatch(
            self._client.member, self.call, predecessor, b"", result.revision + 1, self._changed
        )

    def _changed(self, response: rpc.WatchResponse) -> None:
        if response.canceled:
            self._failed(Compacted())
        elif any(event.type == DELETE for event in response.events):
            self._close_watch()
            self._find_predecessor()

    def _failed(self, error: EtcdError) -> None:
        self._cancelled()
        fail_request(self.call, error)

    def _cancelled(self) -> None:
        self.stop()
        self._leave()

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.close()
            self._watch = None
