"""Time the jobs of this directory at their usual size, and at ten times that size."""

import importlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.bench.interfaces.job import Job
from tests.bench.rounds import OURS, Commands, Rows, Samples, alternate
from tests.bench.side_by_side import scratch
from tests.bench.table import USUAL


def find_jobs(modules: Sequence[str] = ()) -> Iterator[Job]:
    for name in modules or sorted(path.stem for path in Path(__file__).parent.glob("[a-z]*.py")):
        module = importlib.import_module(f"{__package__}.{name}")
        yield from [each for each in vars(module).values() if isinstance(each, Job)]


def time_job(job: Job, rounds: int) -> tuple[str, Samples]:
    """Only a comparison with a peer at the larger size has several rounds."""
    with scratch() as folder, job.prepare(folder, job.usual_size) as contestants:
        usual = contestants[OURS]()
    with scratch() as folder, job.prepare(folder, 10 * job.usual_size) as contestants:
        samples = alternate(contestants, rounds if len(contestants) > 1 else 1, lambda name: contestants[name]())
    return f"{job.title}: {job.usual_size:,} {job.unit}", {USUAL: [usual], **samples}


def interfaces(_: Commands, rounds: int) -> Rows:
    return (time_job(job, rounds) for job in find_jobs())
