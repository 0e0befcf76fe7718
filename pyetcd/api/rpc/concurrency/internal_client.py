"""The member as a client of itself, for Lock and Election (docs/protocol/concurrency.md).

etcd serves both with its own client library inside the member.  So the log entries, reads and waits are those a client
would cause, and whatever is refused on the way reaches the caller as Unknown with the bare text.  Every act is done in
the name of the caller's ``call``."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeVar

from pyetcd.api.rpc.arguments import check_delete, check_txn
from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.concurrency.internal_watch import InternalWatch
from pyetcd.api.rpc.errors import status
from pyetcd.errors import Compacted, DeadlineExceeded, EtcdError
from pyetcd.event_loop import run_in_slices
from pyetcd.member.member import Member
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.kv import query
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.query import RangeResult
from pyetcd.transport.http2.call import Call
from pyetcd.transport.http2.method import Code

SESSION_TTL: Final = 60  # seconds
WAITS_FOR_OTHERS: Final = (b"/v3lockpb.Lock/Lock", b"/v3electionpb.Election/Campaign")
"""Unary methods that may be answered only when other clients have done something."""
DELETE: Final = kv.Event.DELETE
_INT63: Final = (1 << 63) - 1

Failed = Callable[[EtcdError], object]
T = TypeVar("T")
Then = Callable[[ApplyResult], object]


def waiter_key(prefix: bytes, lease: int) -> bytes:
    """Return the key with which the holder of ``lease`` stands in line."""
    return prefix + b"%x" % lease


def queue_range(prefix: bytes, order: rpc.RangeRequest.SortOrder, newest: int = 0) -> rpc.RangeRequest:
    """Return the request for the first or last in line, by age.

    ``prefix`` ends in a slash; ``newest``: the latest create revision that counts, 0 for all.
    """
    return rpc.RangeRequest(
        key=prefix,
        range_end=prefix[:-1] + b"0",
        limit=1,
        sort_order=order,
        sort_target=rpc.RangeRequest.CREATE,
        max_create_revision=newest,
    )


def holder_range(prefix: bytes) -> rpc.RangeRequest:
    """Return the request for the oldest key, whose owner has the lock, or leads."""
    return queue_range(prefix, rpc.RangeRequest.ASCEND)


def key_values(result: RangeResult) -> Any:
    """Return the decoded KeyValues of a range."""
    return rpc.RangeResponse.FromString(result.kvs.join()).kvs


class InternalClient:
    """The member as its own client.  ``then`` gets the outcome, ``failed`` an error; by default it ends the call.

    ``waiting``: how to end each call that waits for others, when the server stops.
    """

    def __init__(self, member: Member, max_txn_ops: int, guard: Guard | None = None) -> None:
        self.member = member
        self.guard = guard or Guard(member)
        self.max_txn_ops = max_txn_ops
        self.waiting: dict[Call, Callable[[], object]] = {}

    def end_all(self, code: Code, text: str) -> None:
        """End every waiting call; the keys stay in line until their leases end."""
        for call, stop in list(self.waiting.items()):
            stop()
            call.fail(code, text)

    # -- writing ------------------------------------------------------------------------------------------------

    def with_lease(self, call: Call, lease: int, then: Callable[[int], object]) -> None:
        """Call ``then`` with ``lease``, or with one granted for the occasion when the caller gave none."""
        if lease:
            then(lease)
            return
        try:
            self.guard.check_known(call)
        except EtcdError as error:
            refuse(call, error)
            return
        request = rpc.LeaseGrantRequest(ID=self.member.next_request_id() & _INT63, TTL=SESSION_TTL)
        self._propose(call, "lease_grant", request, lambda _: then(request.ID), None)

    def txn(self, call: Call, request: rpc.TxnRequest, then: Then, failed: Failed | None = None) -> None:
        try:
            check_txn(request, self.max_txn_ops)
        except EtcdError as error:
            self._refuse(call, error, failed)
            return
        self._propose(call, "txn", request, then, failed)

    def delete(self, call: Call, key: bytes, then: Then) -> None:
        request = rpc.DeleteRangeRequest(key=key)
        try:
            check_delete(request)
        except EtcdError as error:
            self._refuse(call, error, None)
            return
        self._propose(call, "delete_range", request, then, None)

    def _propose(self, call: Call, field: str, request: Any, then: Then, failed: Failed | None) -> None:
        done = partial(self._done, call, then, failed)
        self.guard.propose(call, field, request.SerializeToString(), request, done)

    def _done(self, call: Call, then: Callable[[T], object], failed: Failed | None, result: T | EtcdError) -> None:
        if isinstance(result, EtcdError):
            self._refuse(call, result, failed)
        else:
            then(result)

    def _refuse(self, call: Call, error: EtcdError, failed: Failed | None) -> None:
        if failed is None:
            refuse(call, error)
        else:
            failed(error)

    # -- reading ------------------------------------------------------------------------------------------------

    def read(
        self, call: Call, r: rpc.RangeRequest, then: Callable[[RangeResult], object], failed: Failed | None = None
    ) -> None:
        """Read a range, linearizable; nothing more happens once the caller is gone."""

        def confirmed(error: EtcdError | None) -> None:
            try:
                self.guard.check_read(call, r.key, r.range_end)
            except EtcdError as refused:
                error = error or refused
            if error is not None:
                self._refuse(call, error, failed)
            else:
                done = partial(self._done, call, then, failed)
                run_in_slices(self.member.store.range_steps(query(r)), self.member.soon, done, call)

        self.member.linearizable(confirmed, call)


def refuse(call: Call, error: EtcdError | str) -> None:
    """Fail a Lock or Election request.  As in etcd, every error except an exceeded deadline has the code Unknown."""
    code = Code.DEADLINE_EXCEEDED if isinstance(error, DeadlineExceeded) else Code.UNKNOWN
    call.fail(code, error if isinstance(error, str) else status(error)[1])


class QueueWait:
    """Waits until no key under ``prefix`` is older than ``revision``; as in etcd one predecessor at a time.

    then     it is the caller's turn
    leave    the wait was given up, because the caller went away or something failed: take the key out of the line
    """

    __slots__ = ("_client", "_leave", "_predecessor", "_then", "_watch", "call")

    def __init__(
        self,
        client: InternalClient,
        call: Call,
        prefix: bytes,
        revision: int,
        then: Callable[[], object],
        leave: Callable[[], object],
    ) -> None:
        self._client = client
        self.call = call
        self._predecessor = queue_range(prefix, rpc.RangeRequest.DESCEND, revision - 1)
        self._then = then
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
        """Wait no longer."""
        self._client.waiting.pop(self.call, None)
        self.call.on_cancel = None
        self._close_watch()

    def _find_predecessor(self) -> None:
        self._client.read(self.call, self._predecessor, self._found, self._failed)

    def _found(self, result: RangeResult) -> None:
        if not result.returned:
            self.stop()
            self._then()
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
        refuse(self.call, error)

    def _cancelled(self) -> None:
        self.stop()
        self._leave()

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.close()
            self._watch = None
