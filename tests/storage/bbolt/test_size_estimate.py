"""The database size estimate is compared with the size of the equivalent bbolt file."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.storage.bbolt.tree import TreeBuilder
from pyetcd.storage.bbolt_size_estimate import LEAF_BYTES, PAGE, PRECOMPUTED_SIZES, SizeEstimate, leaf_bytes

KEY = 17


def account_of(sizes: list[int]) -> int:
    """Return the estimated size in use, minus the size of an empty database."""
    return (SizeEstimate(sum(leaf_bytes(KEY + size) for size in sizes)).in_use - SizeEstimate().in_use) // PAGE


def pages_of(sizes: list[int]) -> int:
    """Return the number of pages in a tree with revisions of these sizes."""
    rows = ((at.to_bytes(KEY, "big"), bytes(size)) for at, size in enumerate(sizes))
    return sum(node.pages for node in TreeBuilder(rows, 0))


@given(st.integers(min_value=0, max_value=20_000), st.integers(min_value=1, max_value=600))
def test_page_count_estimate_for_rows_of_equal_size_is_within_one_percent(size: int, count: int) -> None:
    real = pages_of([size] * count)
    assert abs(account_of([size] * count) - real) <= 2 + real // 100


@given(st.lists(st.integers(min_value=0, max_value=1000), min_size=1, max_size=600))
def test_estimated_bbolt_page_count_is_accurate_to_20_percent_for_small_rows_of_varying_size(sizes: list[int]) -> None:
    real = pages_of(sizes)
    assert abs(account_of(sizes) - real) <= 2 + real // 5


@given(st.integers(min_value=0, max_value=PRECOMPUTED_SIZES - 1))
def test_precomputed_size_estimates_for_small_rows_equal_the_computed_estimates(size: int) -> None:
    assert LEAF_BYTES[size] == leaf_bytes(size)


def test_deleting_rows_lowers_the_estimated_size_in_use_but_not_the_estimated_file_size() -> None:
    account = SizeEstimate()
    fresh = account.in_use
    account.bytes += leaf_bytes(1_000_000) + leaf_bytes(300)
    account.grow()
    grown = account.high_water
    account.bytes -= leaf_bytes(300) + leaf_bytes(1_000_000)
    assert account.in_use == fresh and account.high_water == grown
    account.shrink()
    assert account.high_water == fresh + PAGE
