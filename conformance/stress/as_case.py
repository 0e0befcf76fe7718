"""Run a short stress test as a case of ``run``."""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path

from pyetcd.launch.program import NotReady

from ..case_format.case import Case
from ..execution.runner import CaseResult
from ..targets.target import Target
from .command import CHECKS, check_concurrency, exercised_guarantees
from .workload import WorkloadConfig

SECONDS = 4.0
NAME = "concurrent/stress"
EFFECT = "Concurrent requests fail or overwrite each other, or the watch cache misses changes."
STRESS_CASE = Case(Path(NAME), NAME, "Concurrent clients and watchers", {"kubernetes": EFFECT}, [], [])


def run_stress_case(
    target: Target, seed: int, kubernetes: bool, has_old_baseline: bool = False, checks_all_fields: bool = True
) -> CaseResult:
    start, load = (
        time.monotonic(),
        WorkloadConfig(seed=seed, kubernetes=kubernetes, checks_all_fields=checks_all_fields),
    )
    try:
        with closing(target.session(STRESS_CASE)) as session:
            run, violations = check_concurrency(session, [session.address], load, SECONDS, has_old_baseline)
    except NotReady as error:
        return CaseResult(STRESS_CASE, error=error.sentence)
    checked = exercised_guarantees(run) | set(violations) | run.new_guarantees
    return CaseResult(
        STRESS_CASE,
        seconds=time.monotonic() - start,
        violations={name: "; ".join(messages[:3]) for name, messages in violations.items()},
        request_errors=list(run.errors),
        unconfirmed=run.unconfirmed,
        is_checked={name: name in checked for name in (*CHECKS, "log", *sorted(run.new_guarantees))},
    )
