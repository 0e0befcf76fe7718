"""Run fault-injection tests on old etcd versions, and report which of their known bugs were found.

A bug counts as found when a round with only its fault violates its guarantee. Each run ends when all its bugs are
found.

usage: python -m tests.conformance.old_releases [--seconds 900] [--seed 1] [--only RELEASE ...]
"""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from contextlib import closing
from typing import NamedTuple

from pyetcd.conformance.fault_injection.fault_round import Round
from pyetcd.conformance.fault_injection.plan import Plan
from pyetcd.conformance.fault_injection.round_executor import RoundExecutor
from pyetcd.conformance.fault_injection.sandbox.provisioning import Sandbox

from tests.namespaces import enter
from tests.upstream_tools import TOOLS_DIRECTORY

STORE = ("durable", "linearizable", "log", "consistent")
GAP = ("reliable", "resumable")


class Bug(NamedTuple):
    """An etcd issue number and the symptom of the bug. An empty field matches anything."""

    number: int
    fault: str
    guarantees: tuple[str, ...]
    words: str = ""
    load: str = ""

    def witness(self, test_round: Round) -> str:
        if (self.fault and test_round.faults != (self.fault,)) or self.load not in ("", test_round.plan.load):
            return ""
        return next((text for name, text in test_round.broken if name in self.guarantees and self.words in text), "")


BUGS = {  # by release and number of members
    "3.5.2": {
        1: [
            Bug(13766, "kill", STORE, load="always"),
            Bug(14370, "power_cut", STORE, load="never"),
            Bug(15220, "", ("bookmarkable",), "after a progress notification"),
            Bug(17529, "slow_readers", GAP, "a slow watcher"),
            Bug(17780, "kill_behind_a_compacted_delete", ("durable",)),
            Bug(18089, "compact_at_a_delete", GAP, "from the compacted revision"),
        ]
    },
    "3.5.5": {
        1: [Bug(14685, "kill_in_defragmentation", STORE)],
        3: [
            Bug(14571, "authentication_while_behind", ("consistent",)),
            Bug(15271, "cut_off_until_snapshot", ("ordered", "unique")),
            Bug(18667, "compacted_read_in_transaction", ("consistent",)),
            Bug(20221, "cut_off_until_snapshot", ("filtered",), "from a future revision"),
            Bug(20418, "pause_with_late_messages", ("linearizable",), "was acknowledged"),
        ],
    },
    "3.5.17": {
        1: [Bug(19179, "kill_behind_a_compacted_delete", GAP, "from the compacted revision")],
        3: [Bug(20271, "defragment_at_a_snapshot", ("durable", "starts"))],
    },
}


def hunt(site: Sandbox, plan: Plan, bugs: list[Bug], end: float) -> list[Bug]:
    """Return the bugs that were not found in time."""
    started_at = time.monotonic()
    with closing(RoundExecutor(site)) as executor:
        rounds = executor.restrict_to_supported(plan)[0].rounds()
        while bugs and time.monotonic() < end:
            test_round = executor.run_round(next(rounds))
            _print_round(test_round, bugs, time.monotonic() - started_at)
            bugs = [bug for bug in bugs if not bug.witness(test_round)]
    return bugs


def _print_round(test_round: Round, bugs: list[Bug], seconds: float) -> None:
    print(f"{seconds:5.0f} s  {test_round.describe()}", flush=True)
    for bug in bugs:
        if message := bug.witness(test_round):
            print(f"FOUND etcd-io/etcd#{bug.number} after {seconds:.0f} s: {message}", flush=True)


def hunt_release(site: Sandbox, release: str, seconds: float, seed: int) -> list[Bug]:
    """Test one version, dividing the time among its cluster sizes. Return the bugs that were not found."""
    started_at, missed = time.monotonic(), []
    for turn, (members, bugs) in enumerate(BUGS[release].items(), 1):
        plan = Plan((shlex.quote(str(TOOLS_DIRECTORY / f"etcd-{release}")),), members, seed=seed)
        print(plan.command(), flush=True)
        missed += hunt(site, plan, bugs, started_at + seconds * turn / len(BUGS[release]))
    return missed


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=900, help="Time limit for each version, in seconds.")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", nargs="+", choices=BUGS, default=list(BUGS))
    return parser.parse_args()


def main() -> int:
    options = _options()
    enter("tests.conformance.old_releases", sys.argv[1:], network=True)
    with closing(Sandbox(3)) as site:
        missed = [bug for each in options.only for bug in hunt_release(site, each, options.seconds, options.seed)]
    known = sum(len(bugs) for each in options.only for bugs in BUGS[each].values())
    print(
        f"{known - len(missed)} of {known} bugs found",
        *(f"missed {bug.number}" for bug in missed),
        *site.unsupported.values(),
        sep="; ",
    )
    return int(bool(missed))


if __name__ == "__main__":
    sys.exit(main())
