"""Run one script on two servers, and compare their responses at every step."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from ..case_format.case import RECORDED_KINDS, Outcome, ResponseMessage, Step, StepKind
from ..case_format.compare import Comparison, compare, normalize, sort_key
from ..case_format.id_mapping import NumberMapping
from ..case_format.parse import parse_case
from ..execution.step_runner import StepResult, StepRunner
from ..targets.target import Session

REPEATS = 10


@dataclass(slots=True)
class Divergence:
    """The first step of a script at which the responses of two servers differ."""

    at: int  # index of the line block in the script
    step: Step
    method: str
    reference: Outcome
    endpoint: Outcome
    comparison: Comparison

    def where(self) -> str:
        """Describe the first four differences on one line, each with the expected and the actual value."""
        found = self.comparison.differences[:4]
        return "; ".join(f"{item.where}: expected {item.recorded[:200]}, got {item.actual[:200]}" for item in found)


class SideBySideRunner:
    """Runs each test step on two servers and compares the responses. ``reference`` defines the correct behavior."""

    def __init__(self, reference: Session, endpoint: Session) -> None:
        self._reference = StepRunner(reference, recording=True, lenient=True)
        self._endpoint = StepRunner(endpoint, recording=True, lenient=True)
        self._pool = ThreadPoolExecutor(1)

    def step(self, step: Step, at: int) -> tuple[Outcome | None, Divergence | None]:
        """Run one step of a test script, such as a request, on both servers, and compare the responses.

        Returns:
            ``(outcome, divergence)``. Both are None if the step has no response to compare.

            - ``outcome`` is the reference server's response, with its IDs and counters normalized as in test case
              files.
            - ``divergence`` describes how the responses differ, and is None if they match.
        """
        left_step, right_step = _copy(step), _copy(step)
        # Both servers run the step concurrently, and the next step waits for both.
        waiting = self._pool.submit(self._endpoint.step, right_step)
        left, right = self._reference.step(left_step), waiting.result()
        if step.verb not in RECORDED_KINDS:
            return None, None
        assert left is not None and right is not None
        if step.verb is StepKind.SETTLE:
            self._wait_for_the_slower(step, left, right)
        kind = self._reference.kind(step)
        outcome = _normal(left.actual, kind, self._reference.numbers, step.sorts)
        numbers = self._mapping_to_reference()
        tls = self._reference.tls or self._endpoint.tls
        found = compare(outcome, right.actual, kind, numbers, step.sorts, live=True, tls=tls)
        divergence = (
            None if found.same else Divergence(at, step, left.method, outcome, found.normal or right.actual, found)
        )
        return outcome, divergence

    def _wait_for_the_slower(self, step: Step, left: StepResult, right: StepResult) -> None:
        """If ``left`` and ``right`` have different numbers of watch responses, read more from the server with fewer.

        The additional responses are appended to that server's result.
        """
        # On a busy machine, a server's watch responses can arrive after the step has stopped waiting.
        for _ in range(REPEATS):
            reference_count, endpoint_count = len(left.actual.answers), len(right.actual.answers)
            if reference_count == endpoint_count:
                return
            slower, player = (left, self._reference) if reference_count < endpoint_count else (right, self._endpoint)
            more = player.step(_copy(step))
            assert more is not None
            slower.actual = Outcome(slower.actual.answers + more.actual.answers, more.actual.status)

    def _mapping_to_reference(self) -> NumberMapping:
        """Return a mapping that makes the responses of the server under test comparable with the reference server's.

        - IDs and counters, such as the member ID and the revision, are normalized as in test case files. The ``step()``
          method normalizes the reference server's responses in the same way.
        - A value that the script has saved in a variable, such as a lease ID, is replaced with the value that the
          reference server returned.
        """
        numbers = self._endpoint.numbers
        for name, variable in numbers.variables.items():
            known = self._reference.numbers.variables.get(name)
            if known is not None:
                variable.recorded = known.actual
        return numbers

    def had_unexpected_election(self) -> bool:
        """Return whether either cluster held an election that no step requested."""
        return self._reference.session.had_unexpected_election() or self._endpoint.session.had_unexpected_election()

    def method(self, step: Step) -> str:
        return self._reference.method(step)

    def close(self) -> None:
        self._reference.close()
        self._endpoint.close()
        self._pool.shutdown()


def _copy(step: Step) -> Step:
    return replace(step, outcome=None, captured={})


def _normal(outcome: Outcome, kind: type | None, numbers: NumberMapping, sorts: bool) -> Outcome:
    shifted = replace(numbers, variables={})
    responses: list[ResponseMessage] = [normalize(answer, kind, shifted) for answer in outcome.answers]
    if sorts:
        responses.sort(key=lambda answer: sort_key(answer, kind))
    return Outcome(tuple(responses), outcome.status)


def parse_lines(lines: list[str]) -> list[Step]:
    """Parse lines in the test case format into steps. Raises CaseError if a line has invalid syntax."""
    from pathlib import Path

    return parse_case("\n".join(lines), Path("duel"), "duel").steps
