"""The server's log lines in Python's own logging, where pytest shows those of a test that failed."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from pyetcd.operations.logs.logger import Fields, Level, Logger

NAME = "pyetcd"
logging.getLogger(NAME).addHandler(logging.NullHandler())  # else warnings appear where no logging was set up
_LEVELS = {
    Level.DEBUG: logging.DEBUG,
    Level.INFO: logging.INFO,
    Level.WARN: logging.WARNING,
    Level.ERROR: logging.ERROR,
}


class PythonLog(Logger):
    """Writes what the logger ``pyetcd`` lets through when the server starts: warnings, if nothing else was set."""

    __slots__ = ("_target",)

    def __init__(self, name: str = NAME) -> None:
        self._target = logging.getLogger(name)
        wanted = (level for level, theirs in _LEVELS.items() if self._target.isEnabledFor(theirs))
        super().__init__(level=next(wanted, Level.FATAL))

    def named(self, name: str) -> PythonLog:
        return PythonLog(f"{self._target.name}.{name}")

    def write(
        self,
        level: Level,
        text: str,
        fields: Fields | None,
        more: Mapping[str, Any] | None = None,
        depth: int = 2,
        caller: str = "",
    ) -> None:
        shown = {**(fields or {}), **(more or {})}
        failures = [value for value in shown.values() if isinstance(value, BaseException) and value.__traceback__]
        words = " ".join(f"{name.replace('_', '-')}={value}" for name, value in shown.items())
        self._target.log(
            _LEVELS.get(level, logging.CRITICAL), "%s %s", text, words, exc_info=next(iter(failures), None)
        )
