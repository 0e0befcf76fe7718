"""Lets a command clean up when it is terminated."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import NoReturn


def exit_on_termination() -> None:
    """Raise SystemExit at SIGTERM and SIGHUP, so that cleanup code runs and removes partially written files.

    The exit status is 128 plus the signal number, as a shell reports for a process that a signal has killed.
    """
    if threading.current_thread() is not threading.main_thread():  # Only that thread can install a handler.
        return
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, lambda received, _: sys.exit(128 + received))


@contextmanager
def keep_interrupts() -> Iterator[None]:
    """Raise KeyboardInterrupt or SystemExit again if a signal handler has raised it inside a finalizer.

    A signal handler can run inside a ``__del__`` method or a weakref callback, and every import has such a callback.
    Python discards the exceptions of these functions, so the command would continue as if it had received no signal.
    """
    previous = sys.unraisablehook

    def hook(unraisable: sys.UnraisableHookArgs) -> None:
        error = unraisable.exc_value
        if isinstance(error, KeyboardInterrupt | SystemExit) and threading.current_thread() is threading.main_thread():
            _raise_in(sys._getframe(1), error)
        else:
            previous(unraisable)

    sys.unraisablehook = hook
    try:
        yield
    finally:
        sys.unraisablehook = previous


def _raise_in(frame: FrameType, error: BaseException) -> None:
    """Raise ``error`` at the next instruction of ``frame``.

    Sending the signal again would not work, because its handler would run inside the hook, whose exceptions Python also
    discards.
    """

    def raise_error(*_: object) -> NoReturn:
        raise error  # Python turns tracing off when a trace function raises an exception.

    frame.f_trace, frame.f_trace_opcodes = raise_error, True
    sys.settrace(lambda *_: None)
