"""The command line of `python -m tests.upstream`. The package docstring describes the commands."""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from collections import ChainMap
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from tests.doc_pages import rewrite
from tests.servers import UPSTREAM_ETCD, command_under_test
from tests.upstream import lists, report, robustness
from tests.upstream.checkout import Suite, suites
from tests.upstream.lists import Line
from tests.upstream.run import Outcome, own_network, run
from tests.upstream_tools import ROOT

LOGS = ROOT / "build" / "upstream"
SKIPPED = "skipped by upstream itself"


def main() -> int:
    options = arguments()
    return {"run": run_selected, "survey": survey, "robustness": run_robustness}[options.what](options)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.upstream", description="Run etcd's test suites on pyetcd.")
    parser.add_argument("what", nargs="?", choices=("run", "survey", "robustness"), default="run")
    parser.add_argument("--server", help="Server command (default: pyetcd).", default=shlex.join(command_under_test()))
    parser.add_argument(
        "--only", help="Run only tests whose name contains this text. The docs are not updated.", default=""
    )
    parser.add_argument("--limit", type=float, help="Time limit for each top-level test, in seconds.", default=300.0)
    parser.add_argument("--tries", type=int, help="Number of attempts before a case counts as failed.", default=2)
    parser.add_argument("--jobs", type=int, help="Number of concurrent tests. Requires network namespaces.", default=1)
    parser.add_argument("--output", type=Path, help="Write the tables to this file instead of the docs.")
    return parser.parse_args()


def run_selected(options: argparse.Namespace) -> int:
    """Run the selected cases. Return 0 if every case has its expected result."""
    selected = [line for line in lists.read(lists.SELECTED) if options.only in line.test]
    if not selected:
        sys.exit(f"no test name contains {options.only!r}. See tests/upstream/selected.txt")
    verdicts = all_verdicts(selected, options)
    reasons = expected_failures(options) + failures_shared_with_etcd(selected, verdicts, options)
    text = report.table(selected, lists.read(lists.LEFT_OUT), reasons, verdicts)
    problems = report.unexpected(reasons, verdicts)
    print(text, *report.second_attempts(selected, verdicts), report.summary(verdicts), *problems, sep="\n")
    if options.output:
        options.output.parent.mkdir(parents=True, exist_ok=True)
        options.output.write_text(f"{text}\n")
    elif not options.only and tuple(shlex.split(options.server)) == command_under_test():
        rewrite(report.PAGE, "make upstream", text)
    return int(bool(problems))


def is_etcd(server: list[str]) -> bool:
    return Path(server[0]).resolve() == Path(UPSTREAM_ETCD[0]).resolve()


def expected_failures(options: argparse.Namespace) -> list[Line]:
    return [] if is_etcd(shlex.split(options.server)) else lists.read(lists.REASONS)


def failures_shared_with_etcd(selected: list[Line], ours: report.Verdicts, options: argparse.Namespace) -> list[Line]:
    """Run etcd on the failed cases that it is known to fail, and return those that it fails now.

    Other cases are not tried, because a broken setup would fail them all on both servers.
    """
    failed = [line for line in selected if line.says == ours[line.suite, line.case] == "fail"]
    theirs = all_verdicts(failed, argparse.Namespace(**vars(options) | {"server": shlex.join(UPSTREAM_ETCD)}))
    return [replace(line, says=report.FAILS_ON_ETCD) for line in failed if theirs[line.suite, line.case] == "fail"]


def all_verdicts(selected: list[Line], options: argparse.Namespace) -> dict[tuple[str, str], str]:
    """Return the result of each case, by suite and name.

    The suites assume an idle machine, so unexpected failures run again at the end, one test at a time.
    """
    by_name = {suite.name: suite for suite in suites()}
    server, reasons = shlex.split(options.server), expected_failures(options)

    def of_one_test(lines: list[Line]) -> dict[tuple[str, str], str]:
        suite, cases = by_name[lines[0].suite], [line.case for line in lines]
        found = run_test(suite, lines[0].test, server, cases, limit=options.limit).verdicts
        return {(suite.name, case): found.get(case, "fail") for case in cases}

    with ThreadPoolExecutor(options.jobs if own_network() else 1) as pool:
        verdicts = dict(ChainMap(*pool.map(of_one_test, lists.by_test(selected).values())))
    should_pass = [line for line in selected if not lists.reason(reasons, line.suite, line.case)]
    for _ in range(options.tries - 1):
        missing = [line for line in should_pass if verdicts[line.suite, line.case] not in report.PASSES]
        for lines in lists.by_test(missing).values():
            verdicts |= {case: report.RETRIED for case, verdict in of_one_test(lines).items() if verdict == "pass"}
    return verdicts


def run_test(suite: Suite, test: str, server: list[str], cases: list[str], *, limit: float) -> Outcome:
    """Run one top-level test and print a summary line. The log of a failed test is saved in build/upstream."""
    started_at = time.monotonic()
    outcome = run(suite, test, server, cases=cases, limit=limit)
    keep_log(outcome, f"{suite.name}.{test}" + (".etcd" if is_etcd(server) else ""))
    found = report.summary({(suite.name, case): verdict for case, verdict in outcome.verdicts.items()})
    print(f"{suite.name} {test}: {found}, {time.monotonic() - started_at:.0f} s", flush=True)
    return outcome


def keep_log(outcome: Outcome, name: str) -> None:
    """Save the log of a test if any of its cases failed, or if none started."""
    if not outcome.verdicts or "fail" in outcome.verdicts.values():
        LOGS.mkdir(parents=True, exist_ok=True)
        (LOGS / f"{name}.log").write_text(outcome.log)


def run_robustness(options: argparse.Namespace) -> int:
    """Run the scenarios of the robustness tests. Return 0 if all of them pass."""
    verdicts: dict[str, str] = {}
    for scenario in (scenario for scenario in robustness.SCENARIOS if options.only in scenario):
        outcome = robustness.play(scenario, shlex.split(options.server), options.limit)
        keep_log(outcome, scenario.replace("/", "."))
        # Go reports a pass for the parent test if no subtest matches.
        found = {case: verdict for case, verdict in outcome.verdicts.items() if case.startswith(scenario)}
        for case, verdict in (found or {scenario: "not run"}).items():
            print(f"{case}: {verdict}", flush=True)
            verdicts[case] = verdict
    return int({*verdicts.values()} != {"pass"})


def survey(options: argparse.Namespace) -> int:
    """Run all tests, or those of --only, on upstream etcd, and write the result of each case to the lists."""
    found: list[Line] = []
    asked: set[tuple[str, str]] = set()
    for suite in suites():
        for test in (test for test in suite.tests() if options.only in test):
            outcome = run_test(suite, test, list(UPSTREAM_ETCD), [], limit=options.limit)
            found += [Line(suite.name, case, verdict) for case, verdict in outcome.verdicts.items()]
            asked.add((suite.name, test))
    known = [line for line in lists.read(lists.SELECTED) if (line.suite, line.test) not in asked]
    absent = [line for line in lists.read(lists.LEFT_OUT) if (line.suite, line.test) not in asked]
    lists.write(lists.SELECTED, lists.SELECTED_TITLE, known + [line for line in found if line.says != "skip"])
    skipped = [replace(line, says=SKIPPED) for line in found if line.says == "skip"]
    lists.write(lists.LEFT_OUT, lists.LEFT_OUT_TITLE, absent + skipped)
    return 0


if __name__ == "__main__":
    sys.exit(main())
