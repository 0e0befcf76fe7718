"""Keep the results of a run, so that they can be reported even if the run stops early."""

from __future__ import annotations

import threading
from pathlib import Path

from ..case_format.case import Case
from ..skip_reasons import STOPPED
from ..wire.probe_endpoint import CannotTest
from .runner import CaseResult

MAX_UNRESPONSIVE_CASES = 3
"""A run is aborted after this many consecutive cases without any response."""
END_CASE = Case(Path("end/cleanup"), "end/cleanup", "The reproductions and the final cleanup", {}, [], [])


class RunProgress:
    """The results so far, which several threads can add.

    Attributes:
        stopping: Tells the running cases to end. Their results are then incomplete, and are not kept.
    """

    def __init__(self, cases: list[Case]) -> None:
        self._cases = cases
        self._finished: dict[str, CaseResult] = {}
        self._unresponsive: list[CaseResult] = []
        self.stopping = threading.Event()

    def add(self, result: CaseResult) -> CaseResult:
        if not self.stopping.is_set():
            self._finished[result.case.name] = result
        return result

    def check(self, result: CaseResult) -> None:
        """Raise CannotTest if the run cannot continue after ``result``. Call this in the order of the cases."""
        if result.stop_reason:
            raise CannotTest(result.stop_reason)
        self._unresponsive = [*self._unresponsive, result] if result.error and not result.steps else []
        if len(self._unresponsive) >= MAX_UNRESPONSIVE_CASES:
            ran = sum(not each.skip_reason for each in list(self._finished.values()))
            self._unresponsive[0].stop_reason = f"the server stopped responding after {ran} cases: {result.error}"
            raise CannotTest(self._unresponsive[0].stop_reason)

    def stop(self, error: BaseException) -> None:
        """Attribute ``error`` to the first unfinished case, unless the run already has a reason to stop."""
        self.stopping.set()
        if not any(each.stop_reason for each in self._finished.values()):
            case = next((each for each in self._cases if each.name not in self._finished), END_CASE)
            reason = (
                "the command was interrupted" if isinstance(error, KeyboardInterrupt) else str(error) or repr(error)
            )
            self._finished[case.name] = CaseResult(case, stop_reason=reason)

    @property
    def results(self) -> list[CaseResult]:
        cases = [*self._cases, *[END_CASE] * (END_CASE.name in self._finished)]
        return [self._finished.get(each.name) or CaseResult(each, skip_reason=STOPPED) for each in cases]
