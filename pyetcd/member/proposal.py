"""A request on its way through the log."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.errors import EtcdError
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.auth.caller import Caller
from pyetcd.transport.http2.call import Call

Result = ApplyResult | EtcdError
Done = Callable[[Result], object]


class Proposal:
    """One request offered to consensus by this member, until it is applied or given up.

    field, message   are applied when the entry commits
    done             called once: with the outcome, or the error why there is none
    caller           None when it is not known
    call             the client's call that waits for it, if there is one
    deadline         loop time after which the caller hears Timeout, whatever becomes of the entry
    """

    __slots__ = ("call", "caller", "deadline", "done", "field", "message")

    def __init__(
        self,
        field: str,
        message: Any,
        done: Done,
        deadline: float,
        caller: Caller | None = None,
        call: Call | None = None,
    ) -> None:
        self.field = field
        self.message = message
        self.done: Done | None = done
        self.deadline = deadline
        self.caller = caller
        self.call = call

    def finish(self, result: Result, failed: Callable[[Exception, Call | None], object]) -> None:
        """Give the result to the caller, once; ``failed`` is called when that raises: others wait for their answers."""
        done = self.done
        if done is not None:
            self.done = None
            try:
                done(result)
            except Exception as error:
                failed(error, self.call)


class LeaderProposal(Proposal):
    """A proposal that a leader made from its own view of the cluster.  It is never forwarded to another leader."""

    __slots__ = ()
