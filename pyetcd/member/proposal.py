"""A request that has been proposed to the Raft log."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.errors import EtcdError
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.transport.http2.call_interface import Call

Result = ApplyResult | EtcdError
Done = Callable[[Result], object]


class Proposal:
    """A request that this member has proposed to Raft and that is waiting for its result.

    Attributes:
        field, message: The request to apply when the entry is committed. ``field`` is the name of the request's field
            in InternalRaftRequest, such as "put".
        done: Called once with the result or the error.
        caller: The client's identity, or None if it is unknown.
        call: The client's RPC that waits for the result, if any.
        deadline: The loop time after which the caller receives Timeout, even if the entry is applied later.
        size: The bytes that the proposal counts against the limits in queue_limits.py.
    """

    __slots__ = ("call", "caller", "deadline", "done", "field", "message", "size")

    def __init__(
        self,
        field: str,
        message: Any,
        done: Done,
        deadline: float,
        caller: Caller | None = None,
        call: Call | None = None,
        size: int = 0,
    ) -> None:
        self.field = field
        self.message = message
        self.done: Done | None = done
        self.deadline = deadline
        self.caller = caller
        self.call = call
        self.size = size

    def finish(self, result: Result, failed: Callable[[Exception, Call | None], object]) -> None:
        """Pass ``result`` to this proposal's callback (``self.done``), unless the proposal has already finished.

        If the callback raises an exception, this method passes the exception to the function ``failed`` instead of
        raising it. The caller can thus go on to finish other proposals.
        """
        done = self.done
        if done is not None:
            self.done = None
            try:
                done(result)
            except Exception as error:
                failed(error, self.call)


class LeaderProposal(Proposal):
    """A proposal that comes from the leader itself, such as the revocation of an expired lease.

    The proposal is never forwarded to a new leader, because it is based on what the old leader knew.
    """

    __slots__ = ()
