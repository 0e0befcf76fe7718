"""etcd's robustness tests: traffic on a cluster, one fault, and a judgement of what clients, watchers and logs say.

The suite chooses the fault of most scenarios by chance, so there is no list of cases to compare: each run must pass.
Faults come from outside (fail_points.py).  Downgrades are left out, as official 3.6 cannot read our data directory.
Issue20221 needs spare cores: a member that is cut off from one side must fall 20 revisions behind within a minute.
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.upstream import fail_points
from tests.upstream.checkout import built
from tests.upstream.run import Outcome, run

EXPLORATORY, REGRESSION = "TestRobustnessExploratory", "TestRobustnessRegression"
FROM_OUTSIDE = ("Issue13766", "Issue15220", "Issue20221", "Issue15271")
"""Regressions whose fault needs no fail point inside the server."""
TRAFFIC = ("EtcdHighTraffic", "EtcdTrafficDeleteLeases", "KubernetesHighTraffic", "KubernetesLowTraffic")
SCENARIOS = (
    *(f"{EXPLORATORY}/{traffic}/ClusterOfSize{size}" for traffic in TRAFFIC for size in (1, 3)),
    *(f"{REGRESSION}/{issue}" for issue in FROM_OUTSIDE),
)


def play(scenario: str, server: list[str], limit: float) -> Outcome:
    """One scenario.  All members are of this release: the one before cannot read our data directory."""
    below = (sys.executable, str(Path(fail_points.__file__)))
    test, flags = scenario.partition("/")[0], ["-bin-last-release=none"]
    return run(built("robustness"), test, server, cases=[scenario], limit=limit, below=below, flags=flags)
