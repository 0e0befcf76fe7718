"""Command line of `python -m tests.upstream`; the package says what for."""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from collections import ChainMap
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from tests.doc_pages import rewrite
from tests.servers import OFFICIAL, our_command
from tests.upstream import lists, report, robustness
from tests.upstream.checkout import Suite, suites
from tests.upstream.lists import Line
from tests.upstream.run import Outcome, own_network, run
from tests.upstream_tools import ROOT

LOGS = ROOT / "build" / "upstream"
SKIPPED = "skipped by upstream itself"


def main() -> int:
    options = arguments()
    return {"run": judge, "survey": survey, "robustness": survive}[options.what](options)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.upstream", description="etcd's own suites against ours")
    parser.add_argument("what", nargs="?", choices=("run", "survey", "robustness"), default="run")
    parser.add_argument("--server", help="command under test (default: ours)", default=shlex.join(our_command()))
    parser.add_argument("--only", help="tests whose name contains this; the table is not written", default="")
    parser.add_argument("--limit", type=float, help="seconds per top-level test", default=300.0)
    parser.add_argument("--tries", type=int, help="how often what fails is run before it counts", default=2)
    parser.add_argument("--jobs", type=int, help="tests at a time, where each has a network of its own", default=1)
    return parser.parse_args()


def judge(options: argparse.Namespace) -> int:
    """Run the selected cases; 0 when each one fares as on official etcd or has a reason on record."""
    selected = [line for line in lists.read(lists.SELECTED) if options.only in line.test]
    reasons = lists.read(lists.REASONS)
    verdicts = all_verdicts(selected, options)
    text = report.table(selected, lists.read(lists.LEFT_OUT), reasons, verdicts)
    print(text)
    print(report.summary(verdicts))
    if not options.only and tuple(shlex.split(options.server)) == our_command():
        rewrite(report.PAGE, "make upstream", text)
    return int(report.UNEXPLAINED in text)


def all_verdicts(selected: list[Line], options: argparse.Namespace) -> dict[tuple[str, str], str]:
    """Return the verdict of each case, by suite and name."""
    by_name = {suite.name: suite for suite in suites()}

    def of_one_test(lines: list[Line]) -> dict[tuple[str, str], str]:
        found = verdicts_of(by_name[lines[0].suite], lines[0].test, [line.case for line in lines], options)
        return {(line.suite, line.case): found.get(line.case, "fail") for line in lines}

    with ThreadPoolExecutor(options.jobs if own_network() else 1) as pool:
        return dict(ChainMap(*pool.map(of_one_test, lists.by_test(selected).values())))


def verdicts_of(suite: Suite, test: str, wanted: list[str], options: argparse.Namespace) -> dict[str, str]:
    """Verdicts of the wanted cases.  What fails is run again: the suites' own limits are seconds of a quiet machine."""
    found: dict[str, str] = {}
    server = shlex.split(options.server)
    for _ in range(options.tries):
        missing = [case for case in wanted if found.get(case) != "pass"]
        if missing:
            found |= timed(suite, test, server, missing, limit=options.limit).verdicts
    return found


def timed(suite: Suite, test: str, server: list[str], cases: list[str], *, limit: float) -> Outcome:
    """One top-level test, told on one line; the log of one that does not pass stays in build/upstream."""
    begun = time.monotonic()
    outcome = run(suite, test, server, cases=cases, limit=limit)
    keep_log(outcome, f"{suite.name}.{test}")
    found = report.summary({(suite.name, case): verdict for case, verdict in outcome.verdicts.items()})
    print(f"{suite.name} {test}: {found}, {time.monotonic() - begun:.0f} s", flush=True)
    return outcome


def keep_log(outcome: Outcome, name: str) -> None:
    """Write the log of a test that does not pass."""
    if "fail" in outcome.verdicts.values():
        LOGS.mkdir(parents=True, exist_ok=True)
        (LOGS / f"{name}.log").write_text(outcome.log)


def survive(options: argparse.Namespace) -> int:
    """Play the scenarios of the robustness tests; 0 when each one passes."""
    verdicts: dict[str, str] = {}
    for scenario in (scenario for scenario in robustness.SCENARIOS if options.only in scenario):
        outcome = robustness.play(scenario, shlex.split(options.server), options.limit)
        keep_log(outcome, scenario.replace("/", "."))
        for case, verdict in outcome.verdicts.items():
            print(f"{case}: {verdict}", flush=True)
        verdicts |= outcome.verdicts
    return int({*verdicts.values()} != {"pass"})


def survey(options: argparse.Namespace) -> int:
    """Run everything on official etcd, or the tests of --only, and write down what it made of each case."""
    found: list[Line] = []
    asked: set[tuple[str, str]] = set()
    for suite in suites():
        for test in (test for test in suite.tests() if options.only in test):
            outcome = timed(suite, test, list(OFFICIAL), [], limit=options.limit)
            found += [Line(suite.name, case, verdict) for case, verdict in outcome.verdicts.items()]
            asked.add((suite.name, test))
    known = [line for line in lists.read(lists.SELECTED) if (line.suite, line.test) not in asked]
    absent = [line for line in lists.read(lists.LEFT_OUT) if (line.suite, line.test) not in asked]
    lists.write(lists.SELECTED, lists.ASKED, known + [line for line in found if line.says != "skip"])
    skipped = [replace(line, says=SKIPPED) for line in found if line.says == "skip"]
    lists.write(lists.LEFT_OUT, lists.NOT_ASKED, absent + skipped)
    return 0


if __name__ == "__main__":
    sys.exit(main())
