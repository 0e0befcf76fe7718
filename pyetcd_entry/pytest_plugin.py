"""Loads the pytest fixtures. After a package name conflict, only the tests that use one of them fail."""

import pytest

from . import CONFLICT, is_package_overwritten

SERVER_FIXTURES = ("etcd", "etcd_factory", "etcd_cluster", "etcd_process", "control_plane")


def _failing_fixture(name: str) -> object:
    @pytest.fixture(name=name)
    def fail() -> None:
        pytest.fail(CONFLICT, pytrace=False)

    return fail


if is_package_overwritten():
    globals().update({name: _failing_fixture(name) for name in SERVER_FIXTURES})
else:
    pytest_plugins = ["pyetcd.pytest_plugin"]
