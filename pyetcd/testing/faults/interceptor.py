"""An interceptor that passes each RPC through, unless a fault is scheduled for it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from pyetcd.api.rpc.errors import fail
from pyetcd.errors import EtcdError
from pyetcd.transport.http2.call_interface import Call, Observed
from pyetcd.transport.http2.grpc_method import Method, Start

Act = Callable[[Start, Call, tuple[bytes, ...]], Any]


class Planned(NamedTuple):
    """A fault for the next request to ``method``, such as "Put". An empty ``method`` matches any request."""

    method: str
    act: Act


class CallGate:
    """An RPC interceptor that injects faults into requests.

    Attributes:
        planned: The scheduled faults. Each fault is injected once, into the next request that matches the fault.
        chance: An optional function for random faults. It is called with the RPC name of each request that has no
            scheduled fault, and returns a fault or None.
    """

    def __init__(self) -> None:
        self.planned: list[Planned] = []
        self.chance: Callable[[str], Act | None] | None = None

    def intercept(self, method: Method, start: Start) -> Start:
        """Wrap the handler of ``method`` so that injected faults apply to its requests."""
        return partial(self._start, method.path.rpartition(b"/")[2].decode(), start)

    def _start(self, name: str, start: Start, call: Call, *message: bytes) -> Any:
        act = self._next_for(name) if self.planned or self.chance else None
        return start(call, *message) if act is None else act(start, call, message)

    def _next_for(self, name: str) -> Act | None:
        for at, planned in enumerate(self.planned):
            if planned.method in ("", name):
                del self.planned[at]
                return planned.act
        return self.chance(name) if self.chance else None


def refuse(error: EtcdError) -> Act:
    """Return a fault that fails the request with ``error`` without executing it."""

    def act(start: Start, call: Call, message: tuple[bytes, ...]) -> None:
        fail(call, error)

    return act


def lose_answer(cut: Callable[[], object]) -> Act:
    """Return a fault that lets the request execute, but prevents the client from receiving the response.

    The fault calls the function ``cut`` to reset the connection just before the response is sent.
    """

    def act(start: Start, call: Call, message: tuple[bytes, ...]) -> Any:
        call.observed = _Cutter(call.observed, cut)
        return start(call, *message)

    return act


class _Cutter:
    """A hook that resets the connection at the end of a call, so that the client receives no response.

    The caller must assign the hook to the call's ``observed`` attribute. When the call ends, the transport runs the
    hook's ``ended`` method.

    Args:
        before: The hook that this hook replaces, or None. The replaced hook is still told when the call ends.
        cut: A function that resets the connection.
    """

    def __init__(self, before: Observed | None, cut: Callable[[], object]) -> None:
        self._before = before
        self._cut = cut
        self.count = -1

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        if self._before is not None:
            self._before.ended(code, size, body)
        self._cut()
