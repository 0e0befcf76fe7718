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
        start_time: The time at which the call started, on the event loop's clock.
        message: The request, or None for a bidirectional stream. The request is bytes if the call was measured from its
            start. It is a parsed message if measuring began later, when the call turned out to be slow.
        count: The number of keys that a range request found, or -1 if the number is unknown.
    """

    __slots__ = ("_observer", "call", "count", "message", "method", "start_time")

    def __init__(self, observer: CallObserver, call: Call, start_time: float, message: Any) -> None:
        self._observer = observer
        self.call = call
        self.method = call.method
        self.start_time = start_time
        self.message = message
        self.count = -1

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        """Report the end of the call to each registered CallListener."""
        # Detach from the call, so that the call is reported only once.
        self.call.observed = None
        seconds = self._observer.now() - self.start_time
        for sink in self._observer.sinks:
            sink.ended(self, seconds, code, size, body)


class CallObserver:
    """Selects the gRPC calls to measure, and reports their duration and outcome when they end.

    The reports go to the CallListener objects that were registered with ``add()``. A call is measured in these cases:

    - The call's handler was wrapped with ``intercept()``.
    - The call is a read that takes longer than ``slow_threshold`` seconds, and its handler calls
      ``record_key_count()``.
    - The call is passed to ``observe()``. The server does this for slow writes.
    """

    def __init__(self, now: Callable[[], float], slow_threshold: float = 0.3) -> None:
        self.now = now
        self.sinks: list[CallListener] = []
        self._slow_threshold = slow_threshold

    def add(self, sink: CallListener) -> None:
        self.sinks.append(sink)

    def intercept(self, method: Method, start: Start) -> Start:
        """Return a wrapper around the handler function ``start`` that measures and reports every call to ``method``."""
        return partial(self._start, method.kind is not Kind.BIDI, start)

    def _start(self, has_message: bool, start: Start, call: Call, *message: bytes) -> Any:
        self.observe(call, 0.0, message[0] if has_message else None)
        return start(call, *message)

    def observe(self, call: Call, seconds: float, message: Any) -> None:
        """Start measuring an RPC that is already running. The measurements are reported when the RPC ends.

        The RPC began ``seconds`` ago, and ``message`` is its request. The method does nothing if the RPC is already
        being measured.
        """
        if call.observed is None:
            call.observed = ObservedCall(self, call, self.now() - seconds, message)

    def record_key_count(self, call: Call, message: Any, count: int, seconds: float) -> None:
        """Record that a read request has found ``count`` keys. Call this method just before sending the response.

        ``seconds`` is how long the request has taken so far. If ``seconds`` exceeds ``slow_threshold``, the observer
        starts tracking the RPC if necessary, so that the RPC is reported when it ends.
        """
        if seconds > self._slow_threshold:
            self.observe(call, seconds, message)
        if call.observed is not None:
            call.observed.count = count
