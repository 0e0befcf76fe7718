"""The text that describes an alarm, and the summary of a test."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence

from pyetcd.testing.kubernetes.exploration.explorer import NOT_RUN, PASSED, VERDICTS, Alarm, Explorer
from pyetcd.testing.kubernetes.exploration.points import FAULTS
from pyetcd.testing.kubernetes.exploration.run import Run
from pyetcd.testing.kubernetes.exploration.watch_stream import INJECTED

_BEFORE, _AFTER, _SHOWN = 5, 10, 20
_RECURRENCE = {True: "recurred when repeated", False: "flaky: did not recur when repeated", None: "not repeated yet"}


def group_alarms(alarms: Sequence[Alarm]) -> list[list[Alarm]]:
    """Group the alarms with equal differences, and the alarms without differences by their error."""
    groups: dict[object, list[Alarm]] = {}
    for alarm in alarms:
        groups.setdefault(tuple(alarm.run.differences) or _error(alarm.run), []).append(alarm)
    return list(groups.values())


def _error(run: Run) -> str:
    """Return the traceback without the memory addresses, which differ in each run."""
    return re.sub(r"0x[0-9a-f]+", "", run.failure)


def describe_alarm(alarm: Alarm, first: Alarm, command: Sequence[str]) -> str:
    """Describe an alarm without repeating what it shares with the ``first`` alarm of its group."""
    run, is_first = alarm.run, alarm.run is first.run
    lines = [f"{run.variant} ({_RECURRENCE[alarm.has_recurred]})"]
    lines.append(FAULTS[run.traffic.fault] if run.is_reached else "This run failed before the fault was injected.")
    at, log = run.traffic.fault_line, run.traffic.log
    middle = len(log) if at is None else at
    before, after = (_BEFORE, _AFTER) if is_first else (0, 2)
    shown = range(max(0, middle - before), min(len(log), middle + after + 1))
    lines += ["Requests:", *(f"{'>' if index == at else ' '} {log[index]}" for index in shown)]
    if run.differences and not is_first:
        lines.append(f"The differences are the same as for {first.run.variant}.")
    elif run.differences:
        lines += ["Differences from the final objects of the clean runs:", *_listed(run.differences)]
    if run.failure and not is_first and _error(run) == _error(first.run):
        lines.append(f"The test failed in the same way as for {first.run.variant}.")
    elif run.failure:
        lines += ["The test failed:", *(f"  {line}" for line in run.failure.splitlines())]
    lines += [hint for hint in _hints(run) if is_first or hint not in _hints(first.run)]
    lines += [f"Rerun: {shlex.join([*command, '--explore-variant', run.variant])}"]
    return "\n  ".join(lines)


def _hints(run: Run) -> Iterator[str]:
    if INJECTED in run.failure or ("CalledProcessError" in run.failure and INJECTED in run.output):
        yield "The fault's error reached the test. Send the test's own requests through control_plane.kubeconfig."
    elif run.traffic.fault == "crash" and run.traffic.fault_line == len(run.traffic.log) - 1:
        yield "The restarted operator sent no request. Check its output, and allow for its startup time in the test."
    elif not run.was_connected:
        yield "The operator was no longer connected. Either it exited (see its output), or the test stopped it early."
    yield "If the wait timed out, a long retry backoff is a possible cause. Shorten the operator's backoff in tests."


def summarize(explorer: Explorer) -> str:
    counts = Counter(explorer.verdicts.values())
    totals = ", ".join(f"{counts[each]} {each}" for each in VERDICTS if counts[each])
    lines = [f"unexplored: {explorer.unexplored}"] if explorer.unexplored else []
    if totals or not lines:
        lines.append(f"{'  ' if lines else ''}variants: {totals or 'none match --explore-variant'}")
    lines += [f"  {verdict}: {name}" for name, verdict in explorer.verdicts.items() if verdict not in (PASSED, NOT_RUN)]
    if explorer.expected:
        unstable = sorted(explorer.expected.unstable)
        lines += _listed([f"differs between the clean runs: {name} {path}".rstrip() for name, path in unstable])
    return "\n".join(lines)


def _listed(lines: list[str]) -> list[str]:
    more = [f"and {len(lines) - _SHOWN} more"] if len(lines) > _SHOWN else []
    return [f"  {line}" for line in lines[:_SHOWN] + more]
