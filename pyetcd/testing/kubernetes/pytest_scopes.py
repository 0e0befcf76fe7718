"""Supports the session, module and class fixtures that use a control plane."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest

from pyetcd.testing.kubernetes.control_plane import ControlPlane
from pyetcd.testing.kubernetes.default_cluster import default_cluster


class WideFixtures:
    """A pytest plugin that makes the control plane the default cluster while such a fixture starts and ends.

    Tests without a control plane can run in between, and the fixture can end during one of them. A fixture that does
    not request a control plane is also kept from the user's cluster, unless one of ``other_tests`` shares it.

    Attributes:
        planes: The control plane of each active fixture that depends on one, by the fixture's name.
    """

    def __init__(self, other_tests: Iterable[pytest.Item]) -> None:
        self._other_tests = set(other_tests)
        self._is_other_test = False
        self._shared: dict[object, set[str]] = {}  # the fixtures of other tests, by their class, module and session
        for test in self._other_tests:
            for node in test.listchain()[:-1]:
                self._shared.setdefault(node, set()).update(getattr(test, "fixturenames", ()))
        self.planes: dict[str, ControlPlane] = {}

    def add(self, request: pytest.FixtureRequest, plane: ControlPlane) -> None:
        name = request.fixturename or ""
        self.planes[name] = plane
        request.addfinalizer(lambda: self.planes.pop(name, None))

    def plane_of(self, names: Iterable[str]) -> ControlPlane | None:
        return next((self.planes[name] for name in names if name in self.planes), None)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._is_other_test = item in self._other_tests

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None, Any, Any]:
        if request.scope == "function":
            return (yield)
        if plane := self.plane_of(fixturedef.argnames):
            self.add(request, plane)
        elif self._is_other_test or request.fixturename in self._shared.get(request.node, ()):
            return (yield)
        plane = plane or self.plane_of(request.fixturenames)
        redirect = plane._as_default if plane else partial(default_cluster, None)
        checkpoints = plane._checkpoints if plane else []
        teardown, earlier = ExitStack(), list(checkpoints)
        request.addfinalizer(teardown.close)  # Finalizers run in reverse order, so these two enclose the fixture's own.
        try:
            with redirect():
                return (yield)
        finally:
            request.addfinalizer(lambda: teardown.enter_context(redirect()))
            for checkpoint in checkpoints:
                if checkpoint not in earlier:
                    teardown.callback(checkpoint.end)
