"""The definition of a fuzz target, which is a function that processes untrusted bytes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Target:
    """A fuzz target.

    Attributes:
        run: Accepts any bytes, and raises only if the code under test has a bug. It catches all expected errors.
        seeds: Valid inputs from which the fuzzer starts.
        largest: The maximum size of an input, in bytes.
    """

    name: str
    run: Callable[[bytes], None]
    seeds: tuple[bytes, ...]
    largest: int = 4096
