"""Wait for a condition that can only be polled, such as the state of another process."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def poll(condition: Callable[[], T], seconds: float, interval: float = 0.1) -> T:
    """Call ``condition`` until its result is true or ``seconds`` have passed, and return the last result."""
    deadline = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < deadline:
        time.sleep(interval)
    return result
