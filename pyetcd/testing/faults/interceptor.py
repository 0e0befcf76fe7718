"""An interceptor that passes each RPC through, unless a fault is scheduled for it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from google.protobuf.message import DecodeError

from pyetcd.api.rpc.errors import fail
from pyetcd.errors import EtcdError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.call_interface import Call, CallEndHook
from pyetcd.transport.http2.grpc_method import Inbound, Method, Start

RequestFault = Callable[[Start, Call, tuple[bytes, ...]], Any]
BACKGROUND_RPCS = ("LeaseKeepAlive", "LeaseGrant", "Watch", "Authenticate")
"""A background request of ``pyetcd.client`` gets a one-time fault only if the fault names one of these RPCs."""


class ScheduledFault(NamedTuple):
    """A fault for the next request to ``method``, such as "Put". An empty ``method`` matches any request."""

    method: str
    fault: RequestFault


class FaultInterceptor:
    """An RPC interceptor that injects faults into requests.

    Attributes:
        scheduled: The scheduled faults. Each fault is injected once, into the next request that matches the fault.
        random_fault: An optional function for random faults. It is called with the RPC name of each request that has no
            scheduled fault, and returns a fault or None.
        on_txn: An optional fault for all other transactions, which decides by their contents whether to interfere.
    """

    def __init__(self) -> None:
        self.scheduled: list[ScheduledFault] = []
        self.random_fault: Callable[[str], RequestFault | None] | None = None
        self.on_txn: RequestFault | None = None

    def intercept(self, method: Method, start: Start) -> Start:
        """Wrap the handler of ``method`` so that injected faults apply to its requests."""
        return partial(self._start, method.path.rpartition(b"/")[2].decode(), start)

    def _start(self, name: str, start: Start, call: Call, *message: bytes) -> Any:
        act = self.next_for(name, call.metadata.get(b"pyetcd-background") is not None) if self.has_faults else None
        if act is None and name == "Txn":
            act = self.on_txn
        if name == "Watch" and not message:  # The Health service has a Watch with a single request.
            session = start(call)
            return session and _WatchStream(self, call, session, act)
        return start(call, *message) if act is None else act(start, call, message)

    @property
    def has_faults(self) -> bool:
        return bool(self.scheduled or self.random_fault)

    def next_for(self, name: str, is_background: bool) -> RequestFault | None:
        fault = None
        if not is_background:
            fault = self._take("", name)
        elif name in BACKGROUND_RPCS:
            fault = self._take(name)
        return fault or (self.random_fault(name) if self.random_fault else None)

    def _take(self, *methods: str) -> RequestFault | None:
        """Remove and return the first fault that is scheduled for one of ``methods``."""
        for at, planned in enumerate(self.scheduled):
            if planned.method in methods:
                return self.scheduled.pop(at).fault
        return None


class _WatchStream:
    """Applies ``first_fault`` to a stream's first request, and further faults to the watches that are added later.

    If the stream failed before its first request, grpcio's asyncio client could lose the error.
    """

    def __init__(
        self, interceptor: FaultInterceptor, call: Call, session: Inbound, first_fault: RequestFault | None
    ) -> None:
        self._interceptor, self._call, self._session = interceptor, call, session
        self._first_fault, self._is_first = first_fault, True
        self.half_close = session.half_close

    def _fault_for(self, body: bytes) -> RequestFault | None:
        if self._is_first:
            self._is_first = False
            return self._first_fault
        if not self._interceptor.has_faults:
            return None
        with suppress(DecodeError):  # the session reports the malformed message
            request = rpc.WatchRequest.FromString(body)
            if request.HasField("create_request"):
                # The stream's headers describe only its first watch. Every background watch has a start revision.
                return self._interceptor.next_for("Watch", request.create_request.start_revision != 0)
        return None

    def message(self, body: bytes) -> None:
        act = self._fault_for(body)
        if act is None:
            self._session.message(body)
            return
        cancel_watchers = self._call.on_cancel
        act(lambda _: self._session.message(body), self._call, ())
        if cancel_watchers is not None and not self._call.open:
            cancel_watchers()


def reject_request(error: EtcdError) -> RequestFault:
    """Return a fault that rejects a request with ``error`` before the request is executed."""

    def act(start: Start, call: Call, message: tuple[bytes, ...]) -> None:
        fail(call, error)

    return act


def drop_response(reset_connection: Callable[[], object]) -> RequestFault:
    """Return a fault that lets the request execute, but prevents the client from receiving the response.

    The fault calls ``reset_connection`` just before the response is sent.
    """

    def act(start: Start, call: Call, message: tuple[bytes, ...]) -> Any:
        call.observed = _ResetHook(call.observed, reset_connection)
        return start(call, *message)

    return act


class _ResetHook:
    """A hook that resets the connection at the end of an RPC, so that the client receives no response.

    To install the hook, assign it to ``call.observed``. When the RPC ends, the transport runs the hook's ``ended``
    method.

    Args:
        previous: The earlier value of ``call.observed``, which may be None. Its ``ended`` method is still called.
        reset_connection: A function that resets the connection.
    """

    def __init__(self, previous: CallEndHook | None, reset_connection: Callable[[], object]) -> None:
        self._previous = previous
        self._reset_connection = reset_connection
        self.count = -1

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        if self._previous is not None:
            self._previous.ended(code, size, body)
        self._reset_connection()
