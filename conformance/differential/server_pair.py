"""Start the two servers or clusters of a differential test.

If the result of a test run is inconclusive, for example because of an unexpected election, the run is repeated.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TypeVar

from rich.console import Console

from ..case_format.case import Case, Step
from ..execution.runner import select_steps
from ..targets.external.preflight import Preflight
from ..targets.external.safe_requests import StepGuard
from ..targets.external.skip_unsafe_requests import StepSelection
from ..targets.target import RemoteTarget, Target
from ..wire.probe_endpoint import CannotTest
from .compare_servers import SideBySideRunner

MAX_ATTEMPTS = 5
Result = TypeVar("Result")


class UnexpectedElection(Exception):
    """The run is inconclusive, because one cluster held an election that no step requested."""


@dataclass
class ServerPair:
    """The two servers of a differential test: the reference server and the server under test.

    Before each run, each server is either newly started or emptied. A server that was already running before the test
    may have other clients, so the test skips requests that could harm such a server.

    Attributes:
        endpoint: The server under test.
        skip_counts: How many request sequences the test has skipped, for each reason.
    """

    reference: Target
    endpoint: Target
    members: int = 1
    skip_counts: Counter[str] = field(default_factory=Counter)

    @property
    def external_preflights(self) -> list[Preflight]:
        """The results of the preflight checks on the external servers in this pair.

        An external server is a server that was already running before the test. The preflight check determines which
        requests could harm that server or its other clients.
        """
        sides = (self.reference, self.endpoint)
        return [
            each.external.preflight for each in sides if isinstance(each, RemoteTarget) and each.external is not None
        ]

    def permits(self, steps: list[Step]) -> bool:
        """Return whether ``steps`` are safe to send to the external servers, which the test did not start.

        If a step is unsafe, the method also increments the counter for the reason in ``self.skip_counts``.
        """
        reasons = (guard.skip_reason(step) for guard in map(StepGuard, self.external_preflights) for step in steps)
        reason = next(filter(None, reasons), "")
        self.skip_counts.update([reason] if reason else [])
        return not reason

    def select_steps(self, case: Case) -> StepSelection:
        """Select the steps of ``case`` that are safe to send to both servers."""
        found = StepSelection(case.steps)
        for target in (self.reference, self.endpoint):
            found = found if found.skip_reason else select_steps(replace(case, steps=found.steps), target)
        return found

    @contextmanager
    def open_session(self, case: Case) -> Iterator[SideBySideRunner]:
        """Prepare both servers for ``case``, and yield a runner that sends each step to both servers.

        When the ``with`` block exits, each server is stopped or cleaned up.
        """
        with ThreadPoolExecutor(2) as pool:
            starting = [pool.submit(target.session, case) for target in (self.reference, self.endpoint)]
            try:
                runner = SideBySideRunner(*(each.result() for each in starting))
                with closing(runner):
                    yield runner
            finally:  # also closes a side that started while the other failed, or during Ctrl-C
                for each in starting:
                    if each.exception() is None:
                        each.result().close()


def script_case(name: str) -> Case:
    """Return an empty test case, which stands in for a random script whose steps are generated during the run."""
    return Case(Path(name), name, "", {}, [], [])


def retry_after_election(attempt: Callable[[], Result], name: str, console: Console | None) -> Result:
    """Return the result of ``attempt()``, retrying if the call raises UnexpectedElection.

    Raises CannotTest if all MAX_ATTEMPTS calls raise UnexpectedElection.
    """
    for _ in range(MAX_ATTEMPTS):
        with suppress(UnexpectedElection):
            return attempt()
        if console is not None:
            console.print(f"{name}: a cluster held an unexpected election; retrying")
    raise CannotTest(
        f"{name}: an unexpected election interrupted all {MAX_ATTEMPTS} attempts to compare the clusters. Reduce the "
        "load on this machine and try again"
    )
