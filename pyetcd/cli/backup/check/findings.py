"""The output of ``pyetcd backup check``."""

from __future__ import annotations

from collections.abc import Iterable


class Findings:
    """Prints each result of the backup check immediately, and counts the failures in ``problems``."""

    def __init__(self) -> None:
        self.problems = 0

    def print_result(self, verdict: str, text: object) -> None:
        print(f"{verdict:<8}{text}", flush=True)

    def fail(self, problem: object) -> None:
        self.problems += 1
        self.print_result("FAILED", problem)

    def report_step(self, part: str, problems: Iterable[str]) -> None:
        """Print each problem as a failure, or print "ok" if there are none. ``part`` describes what was checked."""
        before = self.problems
        for problem in problems:
            self.fail(problem)
        if self.problems == before:
            self.print_result("ok", part)
