"""The logging interface for lower-level packages, which are not allowed to import ``operations/logs``.

Each log line has a level, a message and fields.
"""

from __future__ import annotations

from typing import Any, Protocol


class LineLog(Protocol):
    """The interface of a logger, which writes one log line per call.

    ``logs.logger.Logger`` is the real implementation.
    """

    def debug(self, text: str, fields: Any = None, /, **extra: Any) -> None: ...

    def info(self, text: str, fields: Any = None, /, **extra: Any) -> None: ...

    def warn(self, text: str, fields: Any = None, /, **extra: Any) -> None: ...

    def error(self, text: str, fields: Any = None, /, **extra: Any) -> None: ...


class NoLog:
    """A log that writes nothing."""

    def _drop(self, text: str, fields: Any = None, /, **more: Any) -> None:
        pass

    debug = info = warn = error = _drop


NO_LOG = NoLog()
