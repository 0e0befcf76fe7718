"""Implement ``pyetcd conformance stress``, which checks linearizability and watches under concurrent clients."""

from __future__ import annotations

import argparse
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from ..case_format.case import Case
from ..initial_revision import FIRST_WRITE, INITIAL_REVISION, first_write_violations, initial_violations
from ..kubernetes_versions import VERSIONS, describe_coverage, guarantee_finding, version_lines, version_verdicts
from ..response_checker import only_unread
from ..targets.server_command import command_target
from ..targets.target import RemoteTarget, Target, remote_targets, restore_external_servers
from ..terminal import terminal
from ..wire.client import connect
from ..wire.probe_endpoint import ONLY_KUBERNETES, CannotTest, ServerInUse, serves_only_kubernetes
from .mixed.coverage import describe_missed_cells
from .phases import check_concurrency
from .recorded_run import Run
from .violations import CHECKS, as_lists, exercised_guarantees, summarize
from .workload import WorkloadConfig


def stress(arguments: argparse.Namespace) -> int:
    """Run the stress test, and return the exit status: 0 if all guarantees held, or 1 after a violation.

    Raises CannotTest if the server cannot be tested. The command then exits with status 2.
    """
    with ExitStack() as servers:
        return _stress(arguments, *_target(arguments, servers))


def _stress(arguments: argparse.Namespace, target: Target, addresses: list[str]) -> int:
    load = WorkloadConfig(arguments.clients, arguments.keys, arguments.seed, arguments.pause)
    if isinstance(target, RemoteTarget) and target.external:
        with connect(target.address, target.external.preflight.credentials) as channel:
            if wrong := initial_violations(channel):  # A write would hide this fault from the next run.
                print_results(terminal(), Run(0, kubernetes=arguments.kubernetes), as_lists(wrong))
                return 1
    violations: dict[str, list[str]] = {}
    try:
        with (
            restore_external_servers(target),
            closing(target.session(Case(Path("stress"), "stress", "", {}, [], []))) as session,
        ):
            with connect(session.address, session.credentials) as channel:
                is_limited = not arguments.full and serves_only_kubernetes(channel)
                wrong = first_write_violations(target) | initial_violations(channel)
            load = replace(load, kubernetes=arguments.kubernetes or is_limited)
            if load.kubernetes and not arguments.kubernetes:
                terminal().print(ONLY_KUBERNETES)
            run, found = check_concurrency(session, addresses or [session.address], load, arguments.seconds)
            violations = as_lists(wrong) | found
    except (CannotTest, KeyboardInterrupt) as error:
        if violations and not isinstance(error, ServerInUse):  # Only the cleanup has failed.
            print_results(terminal(), run, violations)
        raise
    return 0 if print_results(terminal(), run, violations) else 1


def _target(arguments: argparse.Namespace, servers: ExitStack) -> tuple[Target, list[str]]:
    """Return the server under test, and the addresses from ``--endpoint``. With ``--server``, there are no addresses.

    Raises CannotTest if the endpoints belong to different clusters, or if an endpoint cannot be tested. For example, an
    endpoint cannot be tested if it is unreachable or has an active alarm.
    """
    if arguments.server:
        return servers.enter_context(command_target(arguments.server, arguments)), []
    urls = [url.strip() for url in arguments.endpoint.split(",") if url.strip()]
    targets = remote_targets(urls, arguments)
    clusters = {target.check(arguments.allow_dirty).mapping.cluster_id for target in targets}
    if len(clusters) > 1:
        raise CannotTest(
            f"the endpoints {arguments.endpoint} belong to different clusters. Pass the URLs of a single cluster"
        )
    return targets[0], [target.address for target in targets]


def print_results(console: Console, run: Run, violations: dict[str, list[str]]) -> bool:
    """Print the results, and return whether all guarantees held."""
    unknown = sum(1 for operation in run.history if operation.result is None)
    resumed = sum(watch.resumed for watch in run.watches)
    lines = [
        f"{len(run.history)} operations ({unknown} with an unknown outcome), {len(run.log)} revisions, "
        f"{len(run.watches)} watchers, {resumed} watch reconnections, {run.mixed.requests} mixed requests"
    ]
    if missed := describe_missed_cells(run.mixed.missed_cells):
        lines.append(missed)
    exercised = exercised_guarantees(run)
    harmless = only_unread(violations)
    failures = [name for name in violations if name not in harmless]
    for name in (*CHECKS, "log", INITIAL_REVISION, FIRST_WRITE, *sorted(run.new_guarantees & set(violations))):
        state = "yes" if name in exercised else "not checked"
        messages = violations.get(name, [])
        if name in CHECKS or messages:
            label = "harmless differences" if name in harmless else "NO"
            lines.append(f"{name}: {f'{label}: {summarize(messages, 5)}' if messages else state}")
    verdict = f"FAIL: Violated guarantees: {', '.join(failures)}" if failures else "PASS: All checked guarantees held"
    profile = "requests that Kubernetes does not use, " if run.kubernetes else ""
    versions, has_compaction = "", run.mixed.has_compacted
    if run.kubernetes:
        findings = [guarantee_finding(name, name, is_unread=name in harmless) for name in violations]
        lines += version_lines(version_verdicts(findings, VERSIONS, has_compaction))
        advice = "" if has_compaction else "use `pyetcd conformance run --kubernetes`"
        new_failures = run.new_guarantees.intersection(failures)
        versions = f" {describe_coverage(VERSIONS, len(failures), len(new_failures), advice)}"
    untested = profile + "compaction, " * (not has_compaction)
    lines.append(f"{verdict}.{versions} Not tested: {untested}authentication, fault injection.")
    console.print("\n".join(lines))
    return not failures
