"""`make bench-before` repeats a workload only while noise could change its verdict."""

from itertools import cycle

import pytest

from tests.bench.regression import repeat


@pytest.mark.parametrize(
    ("ratios", "runs"),
    [([1.0, 1.01], 5), ([1.1, 1.11], 5), ([0.95, 1.02, 1.09], 15), ([0.97, 1.04, 1.11], 15)],
    ids=["clear pass", "clear failure", "noisy pass", "noisy failure"],
)
def test_workload_gets_additional_runs_only_if_its_median_is_close_to_the_limit(ratios, runs):
    samples = cycle(ratios)
    assert len(repeat(lambda: [("put", next(samples))], 5)["put"]) == runs
