"""Keep Ctrl-C and other stop signals from interrupting the cleanup of a server under test."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from types import FrameType

_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def uninterrupted() -> AbstractContextManager[None]:
    """Ignore signals, so that Ctrl-C cannot interrupt the cleanup."""
    return _handled_by(signal.SIG_IGN, list(_SIGNALS))


def single_interrupt() -> AbstractContextManager[None]:
    """Ignore signals while a KeyboardInterrupt propagates, because a second one could skip a ``finally`` block."""
    numbers = [each for each in _SIGNALS if signal.getsignal(each) is signal.default_int_handler]
    return _handled_by(_interrupt_unless_interrupted, numbers)


def _interrupt_unless_interrupted(number: int, frame: FrameType | None) -> None:
    # Python discards exceptions in finalizers, so ignoring every later signal could disable Ctrl-C permanently.
    error = sys.exception()
    while error is not None:
        if isinstance(error, KeyboardInterrupt):
            return
        error = error.__context__
    raise KeyboardInterrupt


@contextmanager
def _handled_by(
    handler: Callable[[int, FrameType | None], None] | signal.Handlers, numbers: list[signal.Signals]
) -> Iterator[None]:
    with ExitStack() as restore:
        if threading.current_thread() is threading.main_thread():
            for number in numbers:
                restore.callback(signal.signal, number, signal.signal(number, handler))
        yield
