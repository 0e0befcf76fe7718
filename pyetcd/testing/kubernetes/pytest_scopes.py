"""Supports the session, module and class fixtures that use a control plane."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from contextlib import ExitStack, nullcontext
from functools import partial
from typing import Any

import pytest
from pyetcd_entry.cluster_isolation import SETTING

from pyetcd.testing.kubernetes.control_plane import ControlPlane
from pyetcd.testing.kubernetes.default_cluster import (
    default_cluster,
    describe_users_cluster,
    is_redirected,
    unguarded_libraries,
)
from pyetcd.testing.kubernetes.pytest_order import group_tests, other_tests_first


class WideFixtures:
    """A pytest plugin that makes the control plane the default cluster for as long as such a fixture exists.

    A fixture that does not request a control plane is also kept from the user's cluster while it starts and ends,
    unless a test without a control plane shares it. ``wide_tests`` use a module or session control plane.

    Attributes:
        planes: The control plane of each active fixture that depends on one, by the fixture's name.
    """

    def __init__(
        self,
        tests: list[pytest.Item],
        uses_control_plane: Callable[[object], bool],
        wide_tests: Iterable[pytest.Item],
        is_isolated: bool,
    ) -> None:
        self._uses_control_plane = uses_control_plane
        self._is_isolated = is_isolated
        self._users_cluster = "" if is_isolated else describe_users_cluster()
        self._wide_tests = set(wide_tests if self._users_cluster else ())
        self._groups = group_tests(tests) if self._wide_tests else {}
        self._unredirected: list[str] = []  # the active module and class fixtures of other tests
        self._redirected_cleanups: set[str] = set()
        self._other_tests = {each for each in tests if not uses_control_plane(each)}
        self._is_other_test = self._was_redirected = False
        self._shared: dict[object, set[str]] = {}  # the fixtures of other tests, by their class, module and session
        for test in self._other_tests:
            for node in test.listchain()[:-1]:
                self._shared.setdefault(node, set()).update(getattr(test, "fixturenames", ()))
        self.planes: dict[str, ControlPlane] = {}

    def reorder(self, tests: list[pytest.Item]) -> None:
        if self._wide_tests:
            tests[:] = other_tests_first(tests, self._other_tests, self._wide_tests)

    def add(self, request: pytest.FixtureRequest, plane: ControlPlane) -> None:
        name = request.fixturename or ""
        self.planes[name] = plane
        request.addfinalizer(lambda: self.planes.pop(name, None))
        redirection = ExitStack()
        request.addfinalizer(redirection.close)
        redirection.enter_context(plane._as_default())

    def plane_of(self, names: Iterable[str]) -> ControlPlane | None:
        return next((self.planes[name] for name in names if name in self.planes), None)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self) -> Generator[None, Any, Any]:
        with nullcontext() if self._other_tests else default_cluster(None):
            return (yield)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self, item: pytest.Item, nextitem: pytest.Item | None) -> None:
        """End the module fixtures of other tests while their cleanup can still reach the user's cluster."""
        if self._unredirected and not self.planes and nextitem and self._should_end_scopes(item, nextitem):
            state = getattr(item.session, "_setupstate", None)  # pytest has no public API to end a scope.
            if teardown := getattr(state, "teardown_exact", None):
                teardown(item.session)

    def _should_end_scopes(self, item: pytest.Item, nextitem: pytest.Item) -> bool:
        if item not in (group := self._groups.get(nextitem, [])):
            return not self._wide_tests.isdisjoint(group)
        later_steps = group[group.index(nextitem) :]
        names = {name for each in later_steps for name in getattr(each, "fixturenames", ())}
        is_needed = self._other_tests.intersection(later_steps) or names.intersection(self._unredirected)
        return nextitem in self._wide_tests and not is_needed

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Any, Any]:
        """Attach the lines for the summary, which another process prints under pytest-xdist."""
        report = yield
        if self._is_isolated or report.when != "teardown":
            return report
        # Only the request knows the fixtures that came from getfixturevalue().
        has_requested = self._uses_control_plane(getattr(item, "_request", None) or item)
        report.pyetcd_redirected = self._was_redirected and not has_requested
        self._was_redirected = False
        if self._users_cluster:
            report.pyetcd_notices = [
                f"tests can still reach your Kubernetes {self._users_cluster}. "
                f"To hide it, set {SETTING} = true in pytest's configuration.",
                *(
                    f"cannot guard {name}: a client that was created before a test still uses your cluster."
                    for name in unguarded_libraries()
                ),
                *(
                    f"the fixture {name} started with your cluster, but its cleanup had a control plane as the default."
                    for name in sorted(self._redirected_cleanups)
                ),
            ]
        return report

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        """Note the test's cluster. This hook runs after the skip markers, and before the fixtures."""
        self._is_other_test = item in self._other_tests
        self._was_redirected = self._is_other_test and bool(self.planes)

    def _end_unredirected(self, name: str) -> None:
        self._unredirected.remove(name)
        if self.planes:
            self._redirected_cleanups.add(name)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None, Any, Any]:
        if request.scope == "function":
            return (yield)
        if not (self._users_cluster or self._is_isolated or is_redirected()):
            self._users_cluster = describe_users_cluster()  # An earlier fixture can create a cluster.
        if plane := self.plane_of(fixturedef.argnames):
            self.add(request, plane)
        elif self._is_other_test or request.fixturename in self._shared.get(request.node, ()):
            if request.scope != "session" and not self.planes:
                self._unredirected.append(fixturedef.argname)
                request.addfinalizer(partial(self._end_unredirected, fixturedef.argname))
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
