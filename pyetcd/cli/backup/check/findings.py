"""The output of ``pyetcd backup check``."""

from __future__ import annotations

from collections.abc import Iterable


class Findings:
    """Prints each result of the backup check immediately, and counts the failures in ``failure_count``."""

    def __init__(self) -> None:
        self.failure_count = 0

    def print_result(self, status: str, text: object) -> None:
        print(f"{status:<8}{text}", flush=True)

    def fail(self, problem: object) -> None:
        self.failure_count += 1
        self.print_result("FAILED", problem)

    def report_step(self, description: str, problems: Iterable[str]) -> None:
        """Print each problem as a failure, or print "ok" if there are none.

        ``description`` says what was checked.
        """
        before = self.failure_count
        for problem in problems:
            self.fail(problem)
        if self.failure_count == before:
            self.print_result("ok", description)
