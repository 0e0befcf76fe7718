"""Run one script on two servers, and compare their responses at every step."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from ..case_format.case import RECORDED_KINDS, Outcome, ResponseMessage, Status, Step, StepKind
from ..case_format.compare import Comparison, compare, normalize, sort_key
from ..case_format.id_mapping import IdMapping
from ..case_format.parse import parse_case
from ..execution.step_runner import StepResult, StepRunner
from ..targets.target import Session
from ..wire.probe_endpoint import CannotTest

REPEATS = 10


@dataclass(slots=True)
class Divergence:
    """The first step of a script at which the responses of two servers differ."""

    index: int  # index of the line block in the script
    step: Step
    method: str
    reference: Outcome
    endpoint: Outcome
    comparison: Comparison

    def describe(self) -> str:
        """Describe the first four differences on one line, each with the expected and the actual value."""
        found = self.comparison.differences[:4]
        return "; ".join(f"{item.path}: expected {item.recorded[:200]}, got {item.actual[:200]}" for item in found)


class SideBySideRunner:
    """Runs each test step on two servers and compares the responses. ``reference`` defines the correct behavior."""

    def __init__(self, reference: Session, endpoint: Session) -> None:
        self._reference = StepRunner(reference, recording=True, lenient=True)
        self._endpoint = StepRunner(endpoint, recording=True, lenient=True)
        self._pool = ThreadPoolExecutor(1)
        self._shared_failure = ""  # Equal responses prove nothing if both servers are broken.

    def step(self, step: Step, index: int) -> tuple[Outcome | None, Divergence | None]:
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
        if step.kind not in RECORDED_KINDS:
            return None, None
        assert left is not None and right is not None
        if step.kind is StepKind.SETTLE:
            self._wait_for_slower_server(step, left, right)
        message_type = self._reference.response_type(step)
        outcome = _normalize_outcome(left.actual, message_type, self._reference.mapping, step.sorts_responses)
        mapping = self._mapping_to_reference()
        tls = self._reference.tls or self._endpoint.tls
        found = compare(outcome, right.actual, message_type, mapping, step.sorts_responses, live=True, tls=tls)
        divergence = (
            None
            if found.same
            else Divergence(index, step, left.method, outcome, found.normalized or right.actual, found)
        )
        if found.same and (status := outcome.status) and _is_server_failure(step, left.method, status):
            self._shared_failure = (
                f"{left.method} failed on both servers with {status.code} {status.text or ''}".strip()
            )
        return outcome, divergence

    def _wait_for_slower_server(self, step: Step, left: StepResult, right: StepResult) -> None:
        """If one server has sent fewer watch responses for ``step`` than the other, read more from that server.

        ``left`` is the result from the reference server, and ``right`` is the result from the server under test. The
        additional responses are appended to the slower server's result.
        """
        # On a busy machine, a server's watch responses can arrive after the step has stopped waiting.
        for _ in range(REPEATS):
            reference_count, endpoint_count = len(left.actual.responses), len(right.actual.responses)
            if reference_count == endpoint_count:
                return
            slower, runner = (left, self._reference) if reference_count < endpoint_count else (right, self._endpoint)
            more = runner.step(_copy(step))
            assert more is not None
            slower.actual = Outcome(slower.actual.responses + more.actual.responses, more.actual.status)

    def _mapping_to_reference(self) -> IdMapping:
        """Return a mapping that makes the responses of the server under test comparable with the reference server's.

        - IDs and counters, such as the member ID and the revision, are normalized as in test case files. The ``step()``
          method normalizes the reference server's responses in the same way.
        - A value that the script has saved in a variable, such as a lease ID, is replaced with the value that the
          reference server returned.
        """
        mapping = self._endpoint.mapping
        for name, variable in mapping.variables.items():
            known = self._reference.mapping.variables.get(name)
            if known is not None:
                variable.recorded = known.actual
        return mapping

    def check_servers_worked(self) -> None:
        """Raise CannotTest if the servers agreed only because both failed."""
        if self._shared_failure:
            raise CannotTest(f"{self._shared_failure}. Check that the reference server is healthy")

    def had_unexpected_election(self) -> bool:
        """Return whether either cluster held an election that no step requested."""
        return self._reference.session.had_unexpected_election() or self._endpoint.session.had_unexpected_election()

    def method(self, step: Step) -> str:
        return self._reference.method(step)

    def close(self) -> None:
        self._reference.close()
        self._endpoint.close()
        self._pool.shutdown()


def _is_server_failure(step: Step, method: str, status: Status) -> bool:
    """Return whether a well-formed request got an error that does not come from etcd's API."""
    is_key_value = method in ("KV.Range", "KV.Put", "KV.DeleteRange", "KV.Txn")
    # Streams also end normally, or because the script cancels them or stops their member.
    is_broken = method.startswith(("Lease.", "Watch.", "KV.Compact")) and status.code in ("Internal", "Unimplemented")
    is_api_error = (status.text or "").startswith(("etcdserver:", "auth:"))
    is_expected = step.outcome is not None and step.outcome.status is not None
    return (is_key_value or is_broken) and not (is_api_error or is_expected or step.request.startswith("raw"))


def _copy(step: Step) -> Step:
    return replace(step, outcome=None, captured={})


def _normalize_outcome(outcome: Outcome, message_type: type | None, mapping: IdMapping, sorts: bool) -> Outcome:
    shifted = replace(mapping, variables={})
    responses: list[ResponseMessage] = [normalize(response, message_type, shifted) for response in outcome.responses]
    if sorts:
        responses.sort(key=lambda response: sort_key(response, message_type))
    return Outcome(tuple(responses), outcome.status)


def parse_lines(lines: list[str]) -> list[Step]:
    """Parse lines in the test case format into steps. Raises CaseError if a line has invalid syntax."""
    from pathlib import Path

    return parse_case("\n".join(lines), Path("duel"), "duel").steps
