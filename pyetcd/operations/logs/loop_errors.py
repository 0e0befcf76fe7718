"""Logs uncaught exceptions from event loop callbacks, threads and finalizers as errors."""

from __future__ import annotations

import sys
import threading
from types import TracebackType

from pyetcd.operations.logs.logger import Logger
from pyetcd.transport.net.reactor.reactor import LoopReactor


def adopt_loop_errors(reactor: LoopReactor, log: Logger) -> None:
    """Send uncaught exceptions, with their tracebacks, to ``log``."""
    reactor.on_uncaught(lambda text, error: _write(log, text, error))
    threading.excepthook = lambda arguments: _log_thread_exception(log, arguments)
    sys.unraisablehook = lambda unraisable: _write(
        log, unraisable.err_msg or "exception ignored", unraisable.exc_value, unraisable.exc_traceback
    )


def _log_thread_exception(log: Logger, arguments: threading.ExceptHookArgs) -> None:
    name = arguments.thread.name if arguments.thread is not None else "unknown"
    if arguments.exc_type is not SystemExit:
        _write(log, f"unhandled exception in thread {name}", arguments.exc_value, arguments.exc_traceback)


def _write(log: Logger, text: str, error: BaseException | None, trace: TracebackType | None = None) -> None:
    if error is None:
        log.error(text)
    else:
        log.error(text, error=error if error.__traceback__ is not None else error.with_traceback(trace))
