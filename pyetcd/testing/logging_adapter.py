"""Send the server log to Python's ``logging`` module, so that pytest shows it for a failed test."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from pyetcd.operations.logs.logger import Fields, Level, Logger

NAME = "pyetcd"
logging.getLogger(NAME).addHandler(logging.NullHandler())  # otherwise warnings print when logging is not configured
_LEVELS = {
    Level.DEBUG: logging.DEBUG,
    Level.INFO: logging.INFO,
    Level.WARN: logging.WARNING,
    Level.ERROR: logging.ERROR,
}


class PythonLog(Logger):
    """Sends the server log to Python's ``pyetcd`` logger.

    The level is read from that logger when this object is created, and defaults to WARNING.
    """

    __slots__ = ("_target",)

    def __init__(self, name: str = NAME) -> None:
        self._target = logging.getLogger(name)
        enabled = (level for level, python_level in _LEVELS.items() if self._target.isEnabledFor(python_level))
        super().__init__(level=next(enabled, Level.FATAL))

    def named(self, name: str) -> PythonLog:
        return PythonLog(f"{self._target.name}.{name}")

    def write(
        self,
        level: Level,
        text: str,
        fields: Fields | None,
        extra: Mapping[str, Any] | None = None,
        depth: int = 2,
        caller: str = "",
    ) -> None:
        all_fields = {**(fields or {}), **(extra or {})}
        failures = [value for value in all_fields.values() if isinstance(value, BaseException) and value.__traceback__]
        details = " ".join(f"{name.replace('_', '-')}={value}" for name, value in all_fields.items())
        self._target.log(
            _LEVELS.get(level, logging.CRITICAL), "%s %s", text, details, exc_info=next(iter(failures), None)
        )
