"""Time some jobs of this directory. `make bench` times all of them."""

import argparse

from tests.bench import table
from tests.bench.interfaces.timing import find_jobs, time_job

parser = argparse.ArgumentParser(prog="python -m tests.bench.interfaces", description=__doc__)
parser.add_argument("module", help="The module with the jobs, such as clients.")
parser.add_argument("text", nargs="?", default="", help="Time only the jobs whose title contains this text.")
parser.add_argument("--rounds", type=int, default=5, help="Compare with each peer this often (default: 5).")
options = parser.parse_args()
jobs = [job for job in find_jobs([options.module]) if options.text in job.title]
print(table.interfaces(dict(time_job(job, options.rounds) for job in jobs)))
