"""Pauses caused by large containers, which are the reason why the store splits very many keys into parts.

`make micro` prints the durations.
"""

from __future__ import annotations

import gc
from collections.abc import Callable
from typing import Any

import pytest


@pytest.mark.parametrize(("kind", "size"), [(dict, 2_730), (dict, 699_050), (set, 629_144)])
def test_benchmark_hash_table_resize_of_a_set_or_dict(benchmark: Any, kind: Any, size: int) -> None:
    """Adding one element to ``size`` elements triggers the resize."""
    benchmark.group = "container_resize"
    numbers = dict.fromkeys(range(size))

    def full() -> tuple[tuple[Any], dict[str, Any]]:
        container = kind()
        for number in numbers:
            if kind is set:
                container.add(number)
            else:
                container[number] = None
        return (container,), {}

    def one_more(container: Any) -> None:
        container.update({-1: None})

    benchmark.pedantic(one_more, setup=full, rounds=3)


BESIDE: dict[str, Callable[[range], object]] = {
    "dict": dict.fromkeys,
    "set": set,
    "tuples": lambda numbers: {n: (n,) for n in numbers},
    "lists": lambda numbers: {n: [n] for n in numbers},
}


@pytest.mark.all
@pytest.mark.parametrize("kind", BESIDE)
def test_benchmark_garbage_collection_pause_with_500000_keys(benchmark: Any, kind: str) -> None:
    """The collector traverses sets and lists, but skips dictionaries and tuples of plain values."""
    benchmark.group = "garbage_collection_with_half_a_million_keys"
    gc.collect()
    gc.freeze()
    kept = BESIDE[kind](range(500_000))
    gc.collect()  # the first collection stops tracking the tuples
    benchmark.pedantic(gc.collect, rounds=3)
    gc.unfreeze()
    del kept
