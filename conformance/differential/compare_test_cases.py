"""Run the conformance test cases on two clusters and compare the responses. Each request goes to a random member."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from random import Random

import grpc
from pyetcd.launch.program import NotReady
from rich.console import Console

from ..case_format.case import Case, Step
from ..case_format.case_files import load_all
from ..case_format.text_format import TextError
from ..targets.reusable_cluster import SharedClusterTarget
from ..targets.target import ManagedTarget
from ..terminal import pluralize
from ..wire.probe_endpoint import CannotTest
from .compare_servers import Divergence, SideBySideRunner
from .member_failures import distribute_steps
from .server_pair import ServerPair, UnexpectedElection, retry_after_election

CASE_ERRORS = (LookupError, ValueError, TextError, grpc.RpcError)
"""The errors of a case that cannot run. A single-node case can crash a cluster member or make no sense there."""
SAME, DIFFERENT, SKIPPED, CLUSTER_FAILED = "no difference", "different", "skipped", "cluster failed"
"""The possible results of a case. CLUSTER_FAILED means that a member did not start or that there was no leader."""
INCOMPLETE = "incomplete"
"""The result of a case that raised one of CASE_ERRORS. A wrong response can cause that, so the case has not passed."""

SKIPPED_CASES = {
    "kv/request_size_exact": "the request size depends on server-chosen IDs, which differ between the two clusters",
    "traps/25_error_texts": "the case removes the leader from the cluster, and the next leader is random",
    "txn/very_deep": ("the comparison cannot ignore cluster IDs and member IDs in such deeply nested responses"),
    "cluster/member_urls": "etcd members crash when a MemberUpdate request has a missing or invalid URL",
    **dict.fromkeys(
        ("maintenance/downgrade_entries", "maintenance/downgrade_job"),
        "the responses depend on whether the leader lowers the cluster version before the downgrade is canceled",
    ),
}
DEPENDS_ON_MEMBER_IDS = ("Maintenance.Hash", "POST /v3/maintenance/hash")
"""Requests whose hash includes the member IDs. They are sent, but any response is accepted."""
DEPENDS_ON_TIMING, REPEATS = "Maintenance.Status", 12
"""The request whose response depends on timing, and how often it is retried.

Members update their versions only every few seconds.
"""


def run_recorded_cases(names: list[str], seed: int, servers: ServerPair, console: Console) -> bool:
    """Run the named cases on both servers, and return True if the two servers respond differently in any case.

    Raises CannotTest if no case could run. Also raises CannotTest if no difference was found, but a cluster did not
    start or had no leader, or an error interrupted a case.
    """
    with _with_shared_clusters(servers) as shared:
        outcomes = {case.name: _run_and_report(case, seed, shared, console) for case in load_all(only=names)}
    if DIFFERENT in outcomes.values():
        return True
    if ended := [name for name, outcome in outcomes.items() if outcome == CLUSTER_FAILED]:
        raise CannotTest(
            "the following test cases could not run, because a cluster did not start or had no leader: "
            f"{', '.join(ended)}. See the error that was printed for each case"
        )
    if incomplete := [name for name, outcome in outcomes.items() if outcome == INCOMPLETE]:
        raise CannotTest(
            f"an error interrupted the following test cases: {', '.join(incomplete)}. See the error that was printed "
            "for each case"
        )
    if SAME not in outcomes.values():
        raise CannotTest("none of the selected cases could run. The lines above give the reasons")
    return False


@contextmanager
def _with_shared_clusters(servers: ServerPair) -> Iterator[ServerPair]:
    """Yield a copy of the pair ``servers`` that reuses the same two clusters for all test cases.

    Yield ``servers`` unchanged if the servers are single nodes, or if either server was started outside of this tool.
    """
    shared = [
        SharedClusterTarget(target)
        for target in (servers.reference, servers.endpoint)
        if isinstance(target, ManagedTarget)
    ]
    try:
        yield (
            replace(servers, reference=shared[0], endpoint=shared[1])
            if len(shared) == 2 and servers.members > 1
            else servers
        )
    finally:
        for target in shared:
            target.close()


def _run_and_report(case: Case, seed: int, servers: ServerPair, console: Console) -> str:
    """Run a test case on both servers, and print and return the result."""
    if case.name in SKIPPED_CASES:
        console.print(f"{case.name}: skipped because {SKIPPED_CASES[case.name]}")
        return SKIPPED
    selection = servers.select_steps(case)
    if selection.skip_reason:
        console.print(f"{case.name}: skipped because {selection.skip_reason}")
        return SKIPPED
    for reason, count in selection.skip_counts.items():
        console.print(f"{case.name}: {pluralize(count, 'step')} skipped because {reason}")
    try:
        divergence = retry_after_election(
            lambda: compare_case(replace(case, steps=selection.steps), servers, seed), case.name, console
        )
    except NotReady as error:
        console.print(f"{case.name}: {error.sentence}")
        return CLUSTER_FAILED
    except CASE_ERRORS as error:
        console.print(f"{case.name}: could not run: {error}")
        return INCOMPLETE
    summary = (
        SAME if divergence is None else f"line {divergence.step.line} {divergence.method}: {divergence.describe()}"
    )
    console.print(f"{case.name}: {summary}")
    return SAME if divergence is None else DIFFERENT


def compare_case(case: Case, servers: ServerPair, seed: int) -> Divergence | None:
    """Run a case on both clusters, and return the first difference in their responses.

    Raises UnexpectedElection if the responses differ and a cluster has held an unexpected election, because the
    election may have caused the difference.
    """
    random = Random(f"{seed} {case.name}")
    with servers.open_session(case) as runner:
        for index, step in enumerate(distribute_steps(case.steps, servers.members, random)):
            divergence = _step(runner, step, index)
            if divergence is not None and runner.had_unexpected_election():
                raise UnexpectedElection
            if divergence is not None:
                return divergence
        runner.check_servers_worked()
    return None


def _step(runner: SideBySideRunner, step: Step, index: int) -> Divergence | None:
    _, divergence = runner.step(step, index)
    repeats = REPEATS if step.method == DEPENDS_ON_TIMING else 0
    while divergence is not None and repeats:
        repeats -= 1
        time.sleep(1)
        _, divergence = runner.step(step, index)
    return None if step.method in DEPENDS_ON_MEMBER_IDS else divergence
