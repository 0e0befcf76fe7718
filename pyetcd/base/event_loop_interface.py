"""The clock and scheduler of an event loop, for code that does not depend on Twisted.

Three modules implement this interface. All three are built on the reactor in ``transport/net/reactor``.

- ``transport/net/twisted_event_loop.py`` wraps any reactor as an ``EventLoop``, for use by network connections.
- ``server/twisted_event_loop.py`` provides the event loop of one server, and cancels its timers when that server stops.
- ``testing/fake_clock.py`` adds a clock that a test can advance.

Unit tests use their own event loops, which they advance manually.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from pyetcd.errors import EtcdError

T = TypeVar("T")


class EventLoop(Protocol):
    """The clock and scheduler of a single-threaded event loop."""

    @property
    def now(self) -> Callable[[], float]:
        """A function that returns the monotonic time in seconds."""

    @property
    def soon(self) -> Callable[[Callable[[], object]], object]:
        """A function that schedules an action for the next loop iteration, after all readable input has been read."""

    def later(self, seconds: float, action: Callable[[], object]) -> Callable[[], None]:
        """Run ``action`` after ``seconds``.

        Return a function that cancels the action and is safe to call at any time.
        """


class WaitingCall(Protocol):
    """The interface of a request in progress. ``open`` is True while the client is waiting for the response."""

    @property
    def open(self) -> bool: ...

    def abandon(self, code: int, text: str) -> object:
        """Abort the request.

        The client receives the gRPC status ``code`` with the message ``text``, and the handler is told to stop.
        """


INTERNAL_ERROR: Final = (13, "internal error")
"""The gRPC status for a request whose handler failed unexpectedly."""


def abort_on_error(call: WaitingCall | None, action: Callable[..., object]) -> Callable[..., None]:
    """Return a wrapper around ``action`` that fails the request ``call`` if the action raises an exception.

    Without the wrapper, an exception in scheduled work would leave the client waiting forever. Use the wrapper whenever
    you schedule work for a request, unless the scheduling function has its own ``call`` parameter. The wrapper raises
    the exception again, so that the event loop logs it.
    """

    def run(*arguments: Any) -> None:
        try:
            action(*arguments)
        except Exception:
            if call is not None:
                call.abandon(*INTERNAL_ERROR)
            raise

    return run


def run_in_slices(
    steps: Iterator[T | None],
    soon: Callable[[Callable[[], object]], object],
    on_done: Callable[[T | EtcdError], object],
    call: WaitingCall | None = None,
    advance: Callable[[Iterator[Any]], Any] = next,
) -> None:
    """Advance the iterator ``steps`` once per event loop iteration, until it yields a value other than None.

    Args:
        steps: The work to do.
        soon: A function that schedules a callback for the next event loop iteration.
        on_done: A callback that receives the first value other than None, or the EtcdError that the iterator raised.
        call: The client request that the work belongs to. If the request ends before the work is finished, the
            remaining steps are skipped and ``on_done`` is not called.
        advance: A function that runs one step.
    """
    if call is not None and not call.open:
        return
    try:
        result: T | EtcdError | None = advance(steps)
    except EtcdError as error:
        result = error
        error.__traceback__ = error.__context__ = None  # A traceback would keep the request in a cycle with this frame.
    if result is None:
        soon(abort_on_error(call, partial(run_in_slices, steps, soon, on_done, call, advance)))
    else:
        on_done(result)
