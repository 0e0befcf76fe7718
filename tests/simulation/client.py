"""Clients of a simulated node. They call the node's services directly and check each response when it arrives."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.api.rpc.errors import status
from pyetcd.errors import (
    ConnectionLost,
    DeadlineExceeded,
    DiskFailure,
    LeaderChanged,
    LeaderFailed,
    NoLeader,
    ProposalDropped,
    Stopped,
    Timeout,
)
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.store import ROOT
from pyetcd.transport.http2.grpc_method import Code, Kind
from tests.api.rpc.recorded_call import RecordedCall
from tests.model import DeleteRange, Event, Op, Range
from tests.simulation.history import History
from tests.simulation.node import Node
from tests.state.apply.translate import KINDS, answer, kv, request

RPCS = {
    "range": (b"KV/Range", rpc.RangeResponse),
    "put": (b"KV/Put", rpc.PutResponse),
    "delete_range": (b"KV/DeleteRange", rpc.DeleteRangeResponse),
    "txn": (b"KV/Txn", rpc.TxnResponse),
    "compaction": (b"KV/Compact", rpc.CompactionResponse),
    "lease_grant": (b"Lease/LeaseGrant", rpc.LeaseGrantResponse),
    "lease_revoke": (b"Lease/LeaseRevoke", rpc.LeaseRevokeResponse),
    "keep_alive": (b"Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse),
    "time_to_live": (b"Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveResponse),
    "watch": (b"Watch/Watch", rpc.WatchResponse),
    "alarm": (b"Maintenance/Alarm", rpc.AlarmResponse),
    "auth_enable": (b"Auth/AuthEnable", rpc.AuthEnableResponse),
    "auth_disable": (b"Auth/AuthDisable", rpc.AuthDisableResponse),
    "auth_user_add": (b"Auth/UserAdd", rpc.AuthUserAddResponse),
    "auth_user_grant_role": (b"Auth/UserGrantRole", rpc.AuthUserGrantRoleResponse),
    "auth_role_add": (b"Auth/RoleAdd", rpc.AuthRoleAddResponse),
    "auth_role_grant_permission": (b"Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionResponse),
    "auth_role_revoke_permission": (b"Auth/RoleRevokePermission", rpc.AuthRoleRevokePermissionResponse),
}
REQUEST_TIMEOUT = 7.0
CONNECTION_LOST = "connection lost"
INDETERMINATE_ERRORS = (
    Stopped(),
    DiskFailure(),
    ProposalDropped(),
    DeadlineExceeded(),
    LeaderChanged(),
    LeaderFailed(),
)
TIMED_OUT = tuple(status(error)[1] for error in (Timeout(), ConnectionLost()))
NO_LEADER = status(NoLeader())[1]
INDETERMINATE_MESSAGES = (
    CONNECTION_LOST,
    *TIMED_OUT,
    *(status(error)[1] for error in INDETERMINATE_ERRORS),
)  # The request may still take effect.


class Call(RecordedCall):
    """A unary request or the first request of a stream. The connection breaks when the node's process exits."""

    def __init__(self, client: Client, field: str, message: Any) -> None:
        path, response = RPCS[field]
        super().__init__(response)
        self.client = client
        self.user = client.user
        self.field = field
        self.message = message
        self.body = message.SerializeToString()
        self.began = client.node.clock.time
        self.since = client.history.seen
        client.calls.append(self)
        if client.node.methods:
            client.node.exit_callbacks.append(self.drop_connection)
            client.node.loop.soon(self._arrive, client.node.methods[b"/etcdserverpb." + path])
        else:
            self.drop_connection()

    def _arrive(self, method: Any) -> None:
        if method.kind is Kind.BIDI:
            method.start(self).message(self.body)
        else:
            method.start(self, self.body)

    def drop_connection(self) -> None:
        self.fail(Code.UNAVAILABLE, CONNECTION_LOST)

    def send_many(self, bodies: list[bytes]) -> None:
        count = len(self.sent)
        super().send_many(bodies)
        for response in self.sent[count:]:
            self.on_response(response)

    def fail(self, code: int, text: str) -> None:
        if self.open:
            super().fail(code, text)
            self.client.calls.remove(self)
            self.on_status(text)

    def cancel(self) -> None:
        """Cancel the call from the client's side."""
        if self.open:
            self.client.calls.remove(self)
            self.reset()

    def on_response(self, response: Any) -> None:
        """Handle one response from the node."""

    def on_status(self, text: str) -> None:
        """Handle the final status of the call. ``text`` is empty if the status is OK."""


class Request(Call):
    """A unary request. ``op`` is the equivalent operation of the reference model."""

    def __init__(self, client: Client, field: str, message: Any, op: Op = None) -> None:
        self.op = op
        client.history.ask((field, message.SerializeToString()), op)
        super().__init__(client, field, message)

    def on_response(self, response: Any) -> None:
        history = self.client.history
        history.seen = max(history.seen, response.header.revision)
        self._check_outcome(response.header.revision if self.op is None else answer(self.op, response))

    def on_status(self, text: str) -> None:
        client = self.client
        if text == NO_LEADER or "not stored" in text:
            client.history.denied[self.field, self.body] += 1
        elif text in TIMED_OUT and client.node.loop.now() < self.began + REQUEST_TIMEOUT:
            elapsed = client.node.loop.now() - self.began
            client.history.report(
                f"a {self.field} request timed out after {elapsed:.3f} s, expected {REQUEST_TIMEOUT} s"
            )
        elif text and text not in INDETERMINATE_MESSAGES:
            self._check_outcome(text)

    def _check_outcome(self, outcome: Any) -> None:
        if isinstance(self.op, Range):
            self.client.history.read(self.op, outcome, self.since, self.user)
        else:
            self.client.history.wrote((self.field, self.body), outcome)


class Grant(Request):
    """A lease grant.  ``then`` is called as soon as it has succeeded."""

    def __init__(self, client: Client, lease: int, ttl: int, then: Callable[[], object]) -> None:
        self.then = then
        super().__init__(client, "lease_grant", rpc.LeaseGrantRequest(ID=lease, TTL=ttl))

    def on_response(self, response: Any) -> None:
        super().on_response(response)
        self.client.history.leases.granted(response.ID, response.TTL, self.began, self.client.node.clock.time)
        self.then()


class Renewal(Call):
    """A keep-alive stream with one request.  ``then`` receives the TTL of the response."""

    def __init__(self, client: Client, lease: int, then: Callable[[int], object]) -> None:
        self.then = then
        super().__init__(client, "keep_alive", rpc.LeaseKeepAliveRequest(ID=lease))

    def on_response(self, response: Any) -> None:
        if response.TTL:
            self.client.history.leases.renewed(response.ID, response.TTL, self.began)
        else:
            self.client.history.leases.reported_missing(response.ID, self.began)
        self.client.node.loop.soon(self.cancel)
        self.then(response.TTL)


class TimeToLive(Call):
    """A request for the remaining time of a lease."""

    def on_response(self, response: Any) -> None:
        if not response.grantedTTL:
            self.client.history.leases.reported_missing(response.ID, self.began)


class WatchCall(Call):
    """One connection of a watcher."""

    watcher: Watcher

    def on_response(self, response: Any) -> None:
        self.watcher.on_response(response)

    def on_status(self, text: str) -> None:
        self.watcher.call = None


class Watcher:
    """A watcher that reconnects after its connection breaks. It must receive every event exactly once and in order."""

    def __init__(self, client: Client, interval: DeleteRange, start: int) -> None:
        self.client = client
        self.interval = interval
        self.start = start
        self.got: list[Event] = []
        self.call: WatchCall | None = None

    def connect(self) -> None:
        if self.call is not None or not self.client.node.methods:
            return
        start = self.got[-1].kv.mod + 1 if self.got else self.start
        create = rpc.WatchCreateRequest(key=self.interval.key, range_end=self.interval.end, start_revision=start)
        self.call = WatchCall(self.client, "watch", rpc.WatchRequest(create_request=create))
        self.call.user = ROOT
        self.call.watcher = self

    def on_response(self, response: Any) -> None:
        if response.created and not self.start:
            self.start = response.header.revision + 1
        self.got += [Event(event.type == 1, kv(event.kv), None) for event in response.events]
        if response.compact_revision:  # Earlier events were compacted, so this watcher cannot receive them.
            self.check(to_the_end=False)
            self.start, self.got = response.compact_revision, []
            self.client.node.loop.soon(self._reconnect)

    def _reconnect(self) -> None:
        if self.call is not None:
            self.call.cancel()
            self.call = None
            self.connect()

    def check(self, *, to_the_end: bool) -> None:
        """Check that the received events have no gaps. With ``to_the_end``, the latest event must also have arrived."""
        expected = self.client.history.events_in(self.interval, self.start)
        if self.got != expected[: None if to_the_end else len(self.got)]:
            self.client.history.report(
                f"a watcher of {self.interval} from revision {self.start} received {self.got}, expected {expected}"
            )


class Client:
    """A client of one node.

    ``calls`` lists the requests that are in flight. ``user`` is the user who sends the next request.
    """

    user = ROOT

    def __init__(self, node: Node, history: History) -> None:
        self.node = node
        self.history = history
        self.calls: list[Call] = []
        self.watchers: list[Watcher] = []

    def connect(self) -> None:
        """Connect the watchers to a node that has started serving."""
        for watcher in self.watchers:
            watcher.connect()

    def ask(self, op: Op) -> None:
        """Send a Range, Put, DeleteRange or Txn."""
        Request(self, KINDS[type(op)], request(op), op)  # type: ignore[index]

    def change(self, field: str, message: Any) -> None:
        """Send a request about alarms, users or roles."""
        Request(self, field, message)

    def compact(self, revision: int) -> None:
        Request(self, "compaction", rpc.CompactionRequest(revision=revision))

    def grant(self, lease: int, ttl: int, then: Callable[[], object] = lambda: None) -> None:
        Grant(self, lease, ttl, then)

    def time_to_live(self, lease: int) -> None:
        TimeToLive(self, "time_to_live", rpc.LeaseTimeToLiveRequest(ID=lease))

    def revoke(self, lease: int) -> None:
        self.history.leases.release(lease)
        Request(self, "lease_revoke", rpc.LeaseRevokeRequest(ID=lease))

    def keep(self, lease: int, then: Callable[[int], object] = lambda ttl: None) -> None:
        Renewal(self, lease, then)

    def watch(self, interval: DeleteRange, start: int) -> None:
        self.watchers.append(Watcher(self, interval, start))
        self.watchers[-1].connect()
