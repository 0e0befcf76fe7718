"""Redirects Python's logging module, Twisted's log and uncaught exceptions to the server's log."""

from __future__ import annotations

import logging
import sys
import threading
from types import TracebackType

from twisted.logger import LogEvent, LogLevel, formatEvent, globalLogPublisher

from pyetcd.operations.logs.logger import Level, Logger
from pyetcd.transport.net.reactor.reactor import LoopReactor

_PYTHON_LEVELS = ((logging.ERROR, Level.ERROR), (logging.WARNING, Level.WARN), (logging.INFO, Level.DEBUG))


class LibraryHandler(logging.Handler):
    """Forwards messages from Python's logging module to the server's log.

    Warnings and errors keep their level, and other messages are logged at the debug level.
    """

    def __init__(self, log: Logger) -> None:
        super().__init__(logging.INFO if log.debugging else logging.WARNING)
        self._log = log

    def emit(self, record: logging.LogRecord) -> None:
        level = next(
            (own_level for library_level, own_level in _PYTHON_LEVELS if record.levelno >= library_level), Level.DEBUG
        )
        if level < self._log.level:
            return
        error = record.exc_info[1] if record.exc_info else None
        where = "/".join(record.pathname.split("/")[-2:])
        self._log.named(record.name).write(
            level, record.getMessage(), {"error": error} if error is not None else {}, caller=f"{where}:{record.lineno}"
        )


def redirect_python_logging(log: Logger) -> None:
    """Redirect Python's logging module to ``log``."""
    logging.getLogger().addHandler(LibraryHandler(log))


_TWISTED_LEVELS = {
    LogLevel.debug: Level.DEBUG,
    LogLevel.info: Level.DEBUG,  # messages such as "factory started" are of no use to operators
    LogLevel.warn: Level.WARN,
    LogLevel.error: Level.ERROR,
    LogLevel.critical: Level.ERROR,
}


class TwistedObserver:
    """Forwards the events of Twisted's globalLogPublisher to the server's log.

    Failures are logged as errors with their tracebacks.
    """

    def __init__(self, log: Logger) -> None:
        self._log = log.named("twisted")

    def __call__(self, event: LogEvent) -> None:
        level = _TWISTED_LEVELS.get(event.get("log_level", LogLevel.info), Level.DEBUG)
        if level < self._log.level:
            return
        failure = event.get("log_failure")
        fields = {} if failure is None else {"error": failure.value}
        text = formatEvent(event) or (failure.getErrorMessage() if failure is not None else "")
        namespace = str(event.get("log_namespace", "twisted"))
        self._log.write(level, text, fields, caller="/".join(namespace.split(".")[-2:]) + ".py:0")


def redirect_twisted_log(log: Logger) -> None:
    """Redirect Twisted's log to ``log``."""
    globalLogPublisher.addObserver(TwistedObserver(log))  # type: ignore[arg-type]  # any callable works


def log_uncaught_exceptions(reactor: LoopReactor, log: Logger) -> None:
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
