"""Run etcd's robustness tests, which inject one fault under load and then check the histories of clients and watchers.

Most scenarios choose their fault at random, so there is no list of cases and every run must pass. Only external faults
are used (see fail_points.py). Downgrades are skipped, because etcd 3.6 cannot read a pyetcd data directory.

Issue20221 requires idle CPU cores, because a member with a one-way partition must fall 20 revisions behind within a
minute. A pyetcd member falls behind only after 512 unacknowledged appends. If the streams time out before that, its
acknowledgments bypass the partition in POST requests, and the test fails with "failed triggering failpoint".
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.upstream import fail_points
from tests.upstream.checkout import build_suite
from tests.upstream.run import Outcome, run

EXPLORATORY, REGRESSION = "TestRobustnessExploratory", "TestRobustnessRegression"
FROM_OUTSIDE = ("Issue13766", "Issue15220", "Issue20221", "Issue15271")
"""The regression tests whose fault requires no failpoint inside the server."""
TRAFFIC = ("EtcdHighTraffic", "EtcdTrafficDeleteLeases", "KubernetesHighTraffic", "KubernetesLowTraffic")
SCENARIOS = (
    *(f"{EXPLORATORY}/{traffic}/ClusterOfSize{size}" for traffic in TRAFFIC for size in (1, 3)),
    *(f"{REGRESSION}/{issue}" for issue in FROM_OUTSIDE),
)


def play(scenario: str, server: list[str], limit: float) -> Outcome:
    """Run one scenario. No member runs the previous etcd version, which cannot read a pyetcd data directory."""
    below = (sys.executable, str(Path(fail_points.__file__)))
    test, flags = scenario.partition("/")[0], ["-bin-last-release=none"]
    return run(build_suite("robustness"), test, server, cases=[scenario], limit=limit, below=below, flags=flags)
