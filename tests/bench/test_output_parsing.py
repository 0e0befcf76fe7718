"""The output of the load generators is parsed correctly, and missed goals are marked."""

from __future__ import annotations

import os
import subprocess
import sys
import time

import pytest

from tests.bench import measure
from tests.bench.tools import LoadFailed, read_benchmark

BENCHMARK_OUTPUT = """
Summary:
  Total:	0.3198 secs.
  Slowest:	0.0054 secs.
  Fastest:	0.0004 secs.
  Requests/sec:	17877.7751

Latency distribution:
  50% in 0.0014 secs.
  99% in 0.0043 secs.
  99.9% in 0.0053 secs.
20000 / 20000 [----] 100.00% ? p/sWatch events received summary:

Summary:
  Total:	0.1194 secs.
  Slowest:	2.5e-05 secs.
  Requests/sec:	1.67486e+05

Latency distribution:
  50% in 1e-06 secs.
"""


def test_parser_reads_the_last_summary_in_the_benchmark_output() -> None:
    """If p99 is missing, the parser uses the maximum latency instead."""
    load = read_benchmark(BENCHMARK_OUTPUT, 20000)
    assert (load.ops, load.rate) == (20000, 167486.0)
    assert (load.p50, load.p99, load.worst) == pytest.approx((0.001, 0.025, 0.025))


def test_percentiles_are_converted_to_milliseconds() -> None:
    load = read_benchmark(BENCHMARK_OUTPUT[: BENCHMARK_OUTPUT.index("20000 / 20000")], 2000)
    assert (load.p50, load.p99, load.worst) == pytest.approx((1.4, 4.3, 5.4))


@pytest.mark.parametrize("said", ["", BENCHMARK_OUTPUT + "\nError distribution:\n  [3] context deadline exceeded\n"])
def test_benchmark_output_that_is_empty_or_has_errors_raises_an_exception(said: str) -> None:
    with pytest.raises(LoadFailed):
        read_benchmark(said, 1)


def test_cpu_time_includes_descendant_processes() -> None:
    """A grandchild counts whether it is running or has exited."""
    spin = "import time\nwhile time.process_time() < 0.2: pass\n"
    child = (
        f"import subprocess, sys; subprocess.run([sys.executable, '-c', {spin!r}]); print('done', flush=True); input()"
    )
    process = subprocess.Popen([sys.executable, "-c", child], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdout is not None
    process.stdout.readline()
    assert process.pid in measure.tree(os.getpid())
    assert measure.cpu_seconds(process.pid) >= 0.2
    process.communicate(b"\n")


def test_benchmark_does_not_wait_until_the_timeout_for_a_process_that_is_already_idle() -> None:
    process = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    started_at = time.monotonic()
    measure.settle(process.pid, limit=600)
    assert time.monotonic() - started_at < 600
    process.communicate(b"\n")
