"""The event loop interface that the member needs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from pyetcd.event_loop import EventLoop, WaitingCall


class Loop(EventLoop, Protocol):
    """An event loop that logs exceptions from scheduled work."""

    @property
    def failed(self) -> Callable[[Exception, WaitingCall | None], object]:
        """The callback that reports an exception in work for a request. It logs the exception and fails the request.

        Work that serves several requests reports each failure separately, so that the other requests are still served.
        Exceptions in separately scheduled work reach the loop automatically (event_loop.for_call).
        """
