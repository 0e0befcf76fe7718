"""Supports the session, module and class fixtures that use a control plane."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from contextlib import ExitStack
from typing import Any

import pytest

from pyetcd.testing.kubernetes.control_plane import ControlPlane


class WideFixtures:
    """A pytest plugin that makes the control plane the default cluster while such a fixture starts and ends.

    Tests without a control plane can run in between, and the fixture can end during one of them.

    Attributes:
        planes: The control plane of each active fixture that depends on one, by the fixture's name.
    """

    def __init__(self) -> None:
        self.planes: dict[str, ControlPlane] = {}

    def add(self, request: pytest.FixtureRequest, plane: ControlPlane) -> None:
        name = request.fixturename or ""
        self.planes[name] = plane
        request.addfinalizer(lambda: self.planes.pop(name, None))

    def plane_of(self, names: Iterable[str]) -> ControlPlane | None:
        return next((self.planes[name] for name in names if name in self.planes), None)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None, Any, Any]:
        plane = self.plane_of(fixturedef.argnames)
        if plane is None or request.scope == "function":
            return (yield)
        self.add(request, plane)
        teardown, earlier = ExitStack(), list(plane._checkpoints)
        request.addfinalizer(teardown.close)  # Finalizers run in reverse order, so these two enclose the fixture's own.
        try:
            with plane._as_default():
                return (yield)
        finally:
            request.addfinalizer(lambda: teardown.enter_context(plane._as_default()))
            for checkpoint in plane._checkpoints:
                if checkpoint not in earlier:
                    teardown.callback(checkpoint.end)
