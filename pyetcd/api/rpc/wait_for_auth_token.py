"""Handles requests with an auth token that another member has just issued (docs/protocol/auth.md#simple-tokens).

Each member creates the token when it applies the token's log entry. A member that lags slightly waits for the entry, so
that a client can switch between members without being rejected.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.errors import fail
from pyetcd.errors import EtcdError
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Inbound, Kind, Method, Start

MAX_BUFFERED_BYTES: Final = 1024 * 1024
"""The maximum number of request bytes that a stream buffers while it waits for its auth token to become known.

If more bytes arrive, the token is checked immediately.
"""


def wait_for_token(guard: Guard, method: Method, start: Start) -> Start:
    """Return a wrapper for the handler ``start`` that delays a request if its auth token may be too new to verify.

    Another member of the cluster may have just issued the token. The request waits until this member has caught up with
    the leader, and has therefore applied the log entry that created the token.
    """
    return partial(_open if method.kind is Kind.BIDI else _start, guard, start)


def _start(guard: Guard, start: Callable[..., Any], call: Call, message: bytes) -> None:
    if guard.auth.enabled and guard.token_may_be_too_new(call):
        guard.member.linearizable(partial(_resume, start, call, message), call, len(message))
    else:
        start(call, message)


def _resume(start: Callable[..., Any], call: Call, message: bytes, error: EtcdError | None) -> None:
    """Run the handler ``start`` for a request that waited for this member to catch up with the leader.

    If the wait failed, ``error`` is the reason, and this function sends the error to the client instead.
    """
    if error is not None:
        fail(call, error)
    elif call.open:
        start(call, message)


def _open(guard: Guard, start: Callable[[Call], Inbound | None], call: Call) -> Inbound | None:
    if not (guard.auth.enabled and guard.token_may_be_too_new(call)):
        return start(call)
    waiting = WaitingStream(start, call)
    guard.member.linearizable(waiting.open, call)
    return waiting


class WaitingStream:
    """A bidirectional stream whose auth token may be too new for this member.

    The stream buffers the client's messages while the member catches up with the leader. A call to ``open`` ends the
    wait.
    """

    __slots__ = ("_buffered", "_inbound", "_size", "_start", "call")

    def __init__(self, start: Callable[[Call], Inbound | None], call: Call) -> None:
        self._start = start
        self.call = call
        self._inbound: Inbound | None = None
        self._buffered: list[Callable[[Inbound], object]] = []
        self._size = 0

    def open(self, error: EtcdError | None = None) -> None:
        """Start the stream's handler, and pass the buffered messages to the handler.

        If this member failed to catch up with the leader, the caller passes the reason as ``error``. The method then
        ends the stream with that error instead.
        """
        if self._inbound is not None or not self.call.open:
            return
        if error is not None:
            fail(self.call, error)
            return
        inbound = self._inbound = self._start(self.call)
        buffered, self._buffered = self._buffered, []
        if inbound is not None:  # the stream was not rejected
            for deliver in buffered:
                deliver(inbound)

    # -- Inbound (transport/http2/grpc_method.py) ------------------------------------------------------------------

    def message(self, body: bytes) -> None:
        self._deliver(lambda inbound: inbound.message(body), len(body))

    def half_close(self) -> None:
        self._deliver(lambda inbound: inbound.half_close())

    def _deliver(self, deliver: Callable[[Inbound], object], size: int = 0) -> None:
        if self._inbound is not None:
            deliver(self._inbound)
            return
        self._buffered.append(deliver)
        self._size += size + 64
        if self._size > MAX_BUFFERED_BYTES:
            self.open()
