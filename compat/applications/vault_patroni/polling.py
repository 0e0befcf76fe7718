"""A polling helper that repeats a check until the check succeeds or a timeout expires."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from pyetcd.compat.kubernetes.processes import wait_until

T = TypeVar("T")
WAIT_SECONDS = 120.0


def wait_for(attempt: Callable[[], T | None], what: str) -> T:
    """Call ``attempt`` until it returns a value other than None or False, and return that value.

    Raises ScenarioFailed if there is no such value within WAIT_SECONDS. The error message includes ``what``, which
    describes the awaited condition.
    """
    results: list[T] = []

    def succeeded() -> bool:
        result = attempt()
        if result is not None and result is not False:
            results.append(result)
        return bool(results)

    wait_until(succeeded, what, WAIT_SECONDS, interval=0.3)
    return results[0]
