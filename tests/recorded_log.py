"""A log that keeps its lines for assertions."""

from __future__ import annotations

from typing import Any


class RecordedLog:
    """Implements LineLog.  ``lines`` maps (level, message) to the fields of the latest such line."""

    def __init__(self) -> None:
        self.lines: dict[tuple[str, str], dict[str, Any]] = {}

    def debug(self, text: str, fields: Any = None, /, **extra: Any) -> None:
        self.lines["debug", text] = {**(fields or {}), **extra}

    def info(self, text: str, fields: Any = None, /, **extra: Any) -> None:
        self.lines["info", text] = {**(fields or {}), **extra}

    def warn(self, text: str, fields: Any = None, /, **extra: Any) -> None:
        self.lines["warn", text] = {**(fields or {}), **extra}

    def error(self, text: str, fields: Any = None, /, **extra: Any) -> None:
        self.lines["error", text] = {**(fields or {}), **extra}
