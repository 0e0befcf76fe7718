"""The aging benchmark, which checks that a long run does not degrade, is judged and reported on invented samples."""

from __future__ import annotations

import math
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.bench.aging_report import publish
from tests.bench.aging_verdict import FULL_RUN, MIB, STEPS_PER_TENTH, TENTHS, Run, Sample, Step, failures, p99


def bucket(milliseconds: float) -> str:
    return str(round(100 * math.log(milliseconds * 1000)))


def step(memory: float = 1, disk: float = 1, descriptors: float = 1, cpu: float = 1, latency: float = 1) -> Step:
    """Return a step whose quantities are these multiples of their usual values."""
    sample = Sample(
        writes=0,
        memory=int(200 * MIB * memory),
        disk=int(500 * MIB * disk),
        wal=MIB,
        descriptors=int(100 * descriptors),
    )
    latencies = {bucket(50 * latency): 1000}
    return Step(
        writes=1000, seconds=1, cpu=cpu, load_cpu=1, latencies=latencies, counts={}, problems=[], samples=[sample]
    )


def run_with(tenth: int = 1, writes: int = FULL_RUN, **factors: float) -> Run:
    """Return a completed run in which only one tenth, counted from 1, differs from the other tenths."""
    steps = [step(**factors) if n // STEPS_PER_TENTH == tenth - 1 else step() for n in range(TENTHS * STEPS_PER_TENTH)]
    return Run(writes=writes, server="pyetcd", machine="2 CPUs", steps=steps, problems=[], verified=True)


NAMES = {"memory": "Memory", "disk": "Disk", "descriptors": "File descriptors", "cpu": "CPU", "latency": "p99"}


@pytest.mark.parametrize("quantity", NAMES)
def test_aging_benchmark_fails_if_resource_usage_or_latency_grows_more_than_ten_percent(quantity: str) -> None:
    (failure,) = failures(run_with(10, FULL_RUN, **{quantity: 1.13}))
    assert failure.startswith(NAMES[quantity])


@pytest.mark.parametrize("factor", [0.5, 1.08])
def test_cluster_soak_test_passes_if_every_measurement_grows_by_less_than_ten_percent(factor: float) -> None:
    assert failures(run_with(10, FULL_RUN, **dict.fromkeys(NAMES, factor))) == []


def test_cluster_soak_test_ignores_the_warm_up_period_when_it_measures_growth() -> None:
    """The baseline covers the period from 10% to 20% of the run."""
    assert failures(run_with(1, memory=0.5)) == []
    assert failures(run_with(2, memory=0.5)) == ["Memory (MiB) changed by +100.0%, from 100.0 to 200.0"]


def test_aging_benchmark_passes_if_disk_usage_oscillates_around_a_constant_level() -> None:
    run = run_with()
    run["steps"] = [step(disk=1 + n % 3) for n in range(len(run["steps"]))]
    assert failures(run) == []


def test_p99_latency_is_computed_from_all_writes_and_not_from_the_p99_of_each_batch_of_writes() -> None:
    slow = step(latency=20)
    assert p99([slow, *[step()] * 99]) == pytest.approx(50, rel=0.01)
    assert p99([slow, *[step()] * 98]) == pytest.approx(1000, rel=0.01)


def test_cluster_soak_test_fails_if_a_data_check_reports_a_problem_such_as_a_lost_write() -> None:
    run = run_with()
    run["steps"][7]["problems"].append("a write was lost")
    run["problems"].append("the hashes differ")
    assert failures(run) == ["a write was lost", "the hashes differ"]


def test_aging_benchmark_fails_if_its_workload_or_its_final_data_check_did_not_finish() -> None:
    run = run_with()
    run["verified"] = False
    assert failures(run) == ["the final check of the data did not finish"]
    run["steps"].pop()
    assert failures(run) == ["the run completed only 9 of 10 tenths"]


@pytest.mark.parametrize("steps", [200, 45, 0])
def test_every_cluster_soak_test_has_plots_and_only_a_complete_one_has_a_table(tmp_path: Path, steps: int) -> None:
    run = run_with(10, memory=1.5)
    del run["steps"][steps:]
    assert ("+50.0% | **No**" in publish(run, tmp_path / "plot.svg")) == (steps == 200)
    assert len(ElementTree.parse(tmp_path / "plot.svg").findall("{*}polyline")) == len(NAMES)
