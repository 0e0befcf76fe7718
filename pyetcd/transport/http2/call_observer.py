"""Measure the duration and outcome of gRPC calls, for request logs, histograms and traces.

CallObserver selects the calls to measure, and attaches an ObservedCall to each selected call. When the call ends, the
ObservedCall passes the measurements to each registered CallListener.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method, Start


class CallListener(Protocol):
    """A listener that is notified when an observed call ends."""

    def ended(self, seen: ObservedCall, seconds: float, code: int, size: int, body: bytes | None) -> None:
        """Handle the end of a call.

        Args:
            seen: The call that has ended.
            seconds: The duration of the call.
            code: The gRPC status code.
            size: The size of the response in bytes, or -1 if there is no response.
            body: The encoded response, or None if the response is sent incrementally.
        """


class ObservedCall:
    """The measurements of one gRPC call that is in progress.

    Attributes:
        began: The time at which the call started, on the event loop's clock.
        message: The request, or None for a bidirectional stream. The request is in raw bytes if measuring began at the
            start of the call. It is a parsed message if measuring began only when the call turned out to be slow.
        count: The number of keys that a range request found, or -1 if the number is unknown.
    """

    __slots__ = ("_observer", "began", "call", "count", "message", "method")

    def __init__(self, observer: CallObserver, call: Call, start_time: float, message: Any) -> None:
        self._observer = observer
        self.call = call
        self.method = call.method
        self.began = start_time
        self.message = message
        self.count = -1

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        """Notify all listeners that the call has ended, and detach from the call so that it is reported only once."""
        self.call.observed = None
        seconds = self._observer.now() - self.began
        for sink in self._observer.sinks:
            sink.ended(self, seconds, code, size, body)


class CallObserver:
    """Selects the gRPC calls to measure, and reports their duration and outcome when they end.

    The reports go to the CallListener objects that were registered with ``add()``. A call is measured in these cases:

    - The call's handler was wrapped with ``intercept()``.
    - The call is a read, and reports to ``counted()`` that it took longer than ``slow_threshold`` seconds.
    - The server passes the call to ``adopt()``, which it does for slow writes.
    """

    def __init__(self, now: Callable[[], float], slow_threshold: float = 0.3) -> None:
        self.now = now
        self.sinks: list[CallListener] = []
        self._patience = slow_threshold

    def add(self, sink: CallListener) -> None:
        self.sinks.append(sink)

    def intercept(self, method: Method, start: Start) -> Start:
        """Wrap the handler ``start``, so that every call of ``method`` is timed and reported to the listeners."""
        return partial(self._start, method.kind is not Kind.BIDI, start)

    def _start(self, has_message: bool, start: Start, call: Call, *message: bytes) -> Any:
        self.adopt(call, 0.0, message[0] if has_message else None)
        return start(call, *message)

    def adopt(self, call: Call, seconds: float, message: Any) -> None:
        """Start observing a call that began ``seconds`` ago. Do nothing if the call is already observed."""
        if call.observed is None:
            call.observed = ObservedCall(self, call, self.now() - seconds, message)

    def counted(self, call: Call, message: Any, count: int, seconds: float) -> None:
        """Record that a read request has found ``count`` keys. Call this method just before sending the response.

        ``seconds`` is the duration of the read so far. If that duration exceeds the threshold for slow calls, the
        method starts measuring the call, so that the call is reported when it ends.
        """
        if seconds > self._patience:
            self.adopt(call, seconds, message)
        if call.observed is not None:
            call.observed.count = count
