"""A bounded queue for the client requests that wait at a mirror."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyetcd.api.rpc.errors import fail
from pyetcd.errors import TooManyRequests
from pyetcd.transport.http2.call_interface import Call

MAX_REQUESTS = 10_000
MAX_BYTES = 64 << 20
Action = Callable[[], object]


def is_full(requests: int, size: int) -> bool:
    """Return whether a queue with this number of requests and bytes must reject the next request."""
    return requests >= MAX_REQUESTS or size >= MAX_BYTES


class WaitingRequests:
    """Holds the next step of each waiting request, in arrival order. A canceled request leaves the queue."""

    def __init__(self) -> None:
        self._waiting: dict[Call, tuple[int, Action]] = {}
        self.size = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def calls(self) -> list[Call]:
        return list(self._waiting)

    def admit(self, call: Call, size: int, action: Action) -> bool:
        """Add a request and return True. If the queue is full, fail the request and return False."""
        if is_full(len(self), self.size):
            fail(call, TooManyRequests())
            return False
        self.add(call, size, action)
        return True

    def add(self, call: Call, size: int, action: Action) -> None:
        """Add a request that can no longer be rejected."""
        self._waiting[call] = size, action
        self.size += size
        call.on_cancel = partial(self.discard, call)

    def discard(self, call: Call) -> None:
        if found := self._waiting.pop(call, None):
            self.size -= found[0]
            call.on_cancel = None

    def run(self, call: Call) -> None:
        """Remove a request from the queue, and run its next step unless the request has ended."""
        found = self._waiting.get(call)
        self.discard(call)
        if found and call.open:
            found[1]()
