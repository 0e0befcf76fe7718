"""Calls observed until their end: for request lines, call histograms and traces.

Such a call has an ObservedCall as ``observed``, and tells it of its end.  The calls of some methods are observed from
their start, by an interceptor; any other may be adopted when it has turned out to be slow.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from pyetcd.transport.http2.call import Call
from pyetcd.transport.http2.method import Kind, Method, Start


class CallListener(Protocol):
    """Is called when a call ends."""

    def ended(self, seen: ObservedCall, seconds: float, code: int, size: int, body: bytes | None) -> None:
        """Note the end of a call.  ``size`` is -1 without an answer, ``body`` None when it is sent piece by piece."""


class ObservedCall:
    """One call under way.

    began      loop time
    message    the request: its bytes, or decoded; None for streams
    count      keys a range has found, -1 when that is not known
    """

    __slots__ = ("_observer", "began", "call", "count", "message", "method")

    def __init__(self, observer: CallObserver, call: Call, began: float, message: Any) -> None:
        self._observer = observer
        self.call = call
        self.method = call.method
        self.began = began
        self.message = message
        self.count = -1

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        """Tell all sinks that the call has ended.  It comes here on every way out; only the first counts."""
        self.call.observed = None
        seconds = self._observer.now() - self.began
        for sink in self._observer.sinks:
            sink.ended(self, seconds, code, size, body)


class CallObserver:
    """Observes calls for its sinks.  ``patience``: seconds until a read is slow."""

    def __init__(self, now: Callable[[], float], patience: float = 0.3) -> None:
        self.now = now
        self.sinks: list[CallListener] = []
        self._patience = patience

    def add(self, sink: CallListener) -> None:
        self.sinks.append(sink)

    def intercept(self, method: Method, start: Start) -> Start:
        """Observe every call of ``method``."""
        return partial(self._start, method.kind is not Kind.BIDI, start)

    def _start(self, has_message: bool, start: Start, call: Call, *message: bytes) -> Any:
        self.adopt(call, 0.0, message[0] if has_message else None)
        return start(call, *message)

    def adopt(self, call: Call, seconds: float, message: Any) -> None:
        """Observe a call that began ``seconds`` ago; nothing changes when it is observed already."""
        if call.observed is None:
            call.observed = ObservedCall(self, call, self.now() - seconds, message)

    def counted(self, call: Call, message: Any, count: int, seconds: float) -> None:
        """Note that a read is about to be answered, a range with ``count`` keys."""
        if seconds > self._patience:
            self.adopt(call, seconds, message)
        if call.observed is not None:
            call.observed.count = count
