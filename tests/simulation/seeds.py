"""Runs scripts, and minimizes any script that fails."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Callable, Iterable
from math import inf
from pathlib import Path

from tests.simulation.activities import Overlaps
from tests.simulation.clock import Violation
from tests.simulation.disk import close_files_in
from tests.simulation.members import Members
from tests.simulation.script import run_script

MEMORY_DIRECTORY = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None  # File operations cost less there.
SHRINK_SECONDS = 20.0


def find_violation(steps: list[str], overlaps: Overlaps | None = None) -> Violation | None:
    """Run a script, and return its violation, or None if the script passes. Add the run's counts to ``overlaps``."""
    with tempfile.TemporaryDirectory(dir=MEMORY_DIRECTORY) as directory:
        try:
            world = run_script("\n".join(steps), Path(directory) / "world")
            if overlaps is not None and isinstance(world, Members):
                overlaps.update(world.activities.overlaps)
        except Violation as found:
            return found
        finally:
            close_files_in(Path(directory))
    return None


def shrink(steps: list[str], cpu_seconds: float = inf) -> list[str]:
    """Remove the steps that the failure does not need. Long runs of steps are tried first, and single steps last."""
    size, deadline = len(steps) // 2, time.process_time() + cpu_seconds
    while size:
        at = 0
        while at < len(steps) and time.process_time() < deadline:
            shorter = steps[:at] + steps[at + size :]
            if _still_fails(shorter):
                steps = shorter
            else:
                at += size
        size //= 2
    return steps


def _still_fails(steps: list[str]) -> bool:
    """Return whether the script still fails. Return False if the script is invalid without the removed steps."""
    try:
        return bool(find_violation(steps))
    except (LookupError, ValueError):
        return False


def format_failure(steps: list[str], found: Violation) -> str:
    """Return the violation's message and the command that reproduces the violation."""
    text = "; ".join(step.strip() for step in steps)
    return f"{found}\n\nTo reproduce the violation, run:\npython -m tests.simulation --script '{text}'"


def first_failure(
    generate_script: Callable[[int], list[str]], seeds: Iterable[int], overlaps: Overlaps | None = None
) -> str:
    """Return a report with a minimized script for the first seed that fails, or "" if all seeds pass."""
    for seed in seeds:
        if found := find_violation(generate_script(seed), overlaps):
            steps = shrink(generate_script(seed), SHRINK_SECONDS)
            return f"seed {seed}: {format_failure(steps, find_violation(steps) or found)}"
    return ""
