"""Redirects messages from Python's logging module to the server's log."""

from __future__ import annotations

import logging

from pyetcd.operations.logs.logger import Level, Logger

_LEVELS = ((logging.ERROR, Level.ERROR), (logging.WARNING, Level.WARN), (logging.INFO, Level.DEBUG))


class LibraryHandler(logging.Handler):
    """Forwards messages from Python's logging module to the server's log.

    Warnings and errors keep their level, and other messages are logged at the debug level.
    """

    def __init__(self, log: Logger) -> None:
        super().__init__(logging.INFO if log.debugging else logging.WARNING)
        self._log = log

    def emit(self, record: logging.LogRecord) -> None:
        level = next(
            (own_level for library_level, own_level in _LEVELS if record.levelno >= library_level), Level.DEBUG
        )
        if level < self._log.level:
            return
        error = record.exc_info[1] if record.exc_info else None
        where = "/".join(record.pathname.split("/")[-2:])
        self._log.named(record.name).write(
            level, record.getMessage(), {"error": error} if error is not None else {}, caller=f"{where}:{record.lineno}"
        )


def adopt_library_log(log: Logger) -> None:
    """Redirect Python's logging module to ``log``."""
    logging.getLogger().addHandler(LibraryHandler(log))
