"""Run a short stress test as a case of ``run``."""

from __future__ import annotations

import time
from pathlib import Path

from pyetcd.launch.program import NotReady

from ..case_format.case import Case
from ..execution.runner import CaseResult, close_session, closing_on_error
from ..response_checker import only_unread
from ..targets.target import Target
from .phases import check_concurrency
from .violations import CHECKS, exercised_guarantees, summarize
from .workload import WorkloadConfig

SECONDS = 4.0
NAME = "concurrent/stress"
EFFECT = "Concurrent requests fail or overwrite each other, or the watch cache misses changes."
STRESS_CASE = Case(Path(NAME), NAME, "Concurrent clients and watchers", {"kubernetes": EFFECT}, [], [])


def run_stress_case(target: Target, seed: int, kubernetes: bool) -> CaseResult:
    start, load = time.monotonic(), WorkloadConfig(seed=seed, kubernetes=kubernetes, fills_table=True)
    try:
        session = target.session(STRESS_CASE)
    except NotReady as error:
        return CaseResult(STRESS_CASE, error=error.sentence)
    with closing_on_error(session):
        run, violations = check_concurrency(session, [session.address], load, SECONDS)
    checked = exercised_guarantees(run) | set(violations) | run.new_guarantees
    result = CaseResult(
        STRESS_CASE,
        violations={name: summarize(messages, 3) for name, messages in violations.items()},
        request_errors=list(run.errors),
        unread=only_unread(violations),
        unconfirmed=run.unconfirmed,
        missed_cells=run.mixed.missed_cells,
        is_checked={name: name in checked for name in (*CHECKS, "log", *sorted(run.new_guarantees))},
    )
    close_session(session, result)
    result.seconds = time.monotonic() - start
    return result
