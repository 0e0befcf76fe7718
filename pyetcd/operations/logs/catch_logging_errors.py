"""Catches exceptions in logging callbacks, so that a logging error cannot stop a member or fail a request."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.operations.logs.logger import Logger


def log_exceptions(log: Logger, write: Callable[..., object]) -> Callable[..., None]:
    """Wrap the logging callback ``write`` so that its exceptions are logged instead of raised."""

    def written(*arguments: Any) -> None:
        try:
            write(*arguments)
        except Exception as error:
            log.error("failed to log a request", error=error)

    return written
