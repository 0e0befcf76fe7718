"""Moves the tests that may need the user's cluster ahead of the module and session control planes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from itertools import groupby

import pytest

_ORDINALS = ("second", "third", "fourth", "fifth", "sixth", "seventh", "eighth")
_POSITION_MARKERS = {"order", "run", "depends", "first", "last", *_ORDINALS, *(f"{each}_to_last" for each in _ORDINALS)}
"""The markers of pytest-order, pytest-ordering and pytest-depends, which also place a test among unmarked tests."""
_DEPENDENCY_MARKERS = {"dependency"}  # pytest-dependency relates only marked tests.


def group_tests(tests: Sequence[pytest.Item]) -> dict[pytest.Item, list[pytest.Item]]:
    """Map each test to the tests that must stay together: its file if that has an order marker, or else its class."""
    marked_files = {each.path for each in tests if _has_marker([each], _POSITION_MARKERS | _DEPENDENCY_MARKERS)}
    by_owner: dict[object, list[pytest.Item]] = {}
    groups = {}
    for test in tests:
        outermost = next((node for node in test.listchain() if isinstance(node, pytest.Class)), test)
        groups[test] = by_owner.setdefault(test.path if test.path in marked_files else outermost.nodeid, [])
        groups[test].append(test)
    return groups


def other_tests_first(
    tests: Sequence[pytest.Item], other_tests: Set[pytest.Item], wide_tests: Set[pytest.Item]
) -> list[pytest.Item]:
    """Return ``tests`` with ``other_tests`` ahead of ``wide_tests``, as far as classes and order markers allow."""
    groups = group_tests(tests)
    ordered: list[pytest.Item] = []
    delayed: list[pytest.Item] = []
    is_dependency_delayed = False
    for group, members in groupby(tests, groups.__getitem__):
        adjacent = list(members)
        has_dependency = _has_marker(group, _DEPENDENCY_MARKERS)
        must_follow = other_tests.isdisjoint(group) or (has_dependency and is_dependency_delayed)
        if _has_marker(adjacent, _POSITION_MARKERS):
            delayed += adjacent
            ordered += delayed
            if any("control_plane_session" in getattr(each, "fixturenames", ()) for each in delayed):
                return [*ordered, *tests[len(ordered) :]]  # The remaining tests are redirected in any order.
            delayed, is_dependency_delayed = [], False
        elif not wide_tests.isdisjoint(group) or (delayed and must_follow):
            delayed += adjacent
            is_dependency_delayed |= has_dependency
        else:
            ordered += adjacent
    return ordered + delayed


def _has_marker(tests: Iterable[pytest.Item], names: Set[str]) -> bool:
    return any(marker.name in names for test in tests for marker in test.iter_markers())
