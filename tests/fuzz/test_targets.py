"""Fuzz targets raise only their allowed errors on random input and on mutated valid input.

``make fuzz`` runs a longer, coverage-guided search with atheris.
"""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.examples import examples
from tests.fuzz.target import Target
from tests.fuzz.targets import TARGETS


@st.composite
def mutated_seed(draw: st.DrawFn, target: Target) -> bytes:
    """Generate a seed input in which a few byte ranges are overwritten, deleted, duplicated or inserted."""
    data = bytearray(draw(st.sampled_from(target.seeds)))
    for _ in range(draw(st.integers(0, 4))):
        at = draw(st.integers(0, len(data)))
        size = draw(st.integers(0, 8))
        match draw(st.sampled_from(["write", "cut", "double", "insert"])):
            case "write":
                data[at : at + size] = draw(st.binary(min_size=size, max_size=size))
            case "cut":
                del data[at : at + size]
            case "double":
                data[at:at] = data[at : at + size]
            case _:
                data[at:at] = draw(st.binary(max_size=size) | st.sampled_from([b"\xff" * 10, bytes(8), b"\x80" * 9]))
    return bytes(data[: target.largest])


@pytest.mark.parametrize("name", TARGETS)
def test_fuzz_target_accepts_its_seed_inputs(name: str) -> None:
    for seed in TARGETS[name].seeds:
        TARGETS[name].run(seed)


@pytest.mark.all
@pytest.mark.parametrize("name", TARGETS)
def test_fuzz_target_raises_only_allowed_errors_on_random_input(name: str) -> None:
    target = TARGETS[name]

    @settings(max_examples=examples(300))
    @given(mutated_seed(target) | st.binary(max_size=200))
    def run(data: bytes) -> None:
        target.run(data)

    run()
