"""A job is one feature, used through one interface, with an input of any size."""

import resource
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.bench import rounds

OURS = rounds.OURS
type Contestants = dict[str, Callable[[], float]]
"""Maps OURS, and at most one peer, to a function that does the job once and returns its CPU seconds."""


@dataclass(frozen=True)
class Job:
    title: str
    usual_size: int
    unit: str
    prepare: Callable[[Path, int], AbstractContextManager[Contestants]]


def job(title: str, usual_size: int, unit: str) -> Callable[[Callable[[Path, int], Iterator[Contestants]]], Job]:
    """Turn a generator into a job. It gets an empty directory and a size, prepares the input, and yields once.

    The contestants run several times, so each run must do the same work.
    """
    return lambda prepare: Job(title, usual_size, unit, contextmanager(prepare))


def command_cpu(*command: str | Path, status: int = 0, **options) -> float:
    """Run a command that must exit with ``status``, and return the CPU seconds of it and of the children it reaped."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, capture_output=True, timeout=600, **options)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert done.returncode == status, f"{command} exited with {done.returncode}: {(done.stdout + done.stderr)[-2000:]}"
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
