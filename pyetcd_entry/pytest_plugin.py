"""Loads the pytest fixtures. After a package name conflict, only the tests that use one of them fail."""

from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path

import pytest

from . import CONFLICT, is_package_overwritten

SERVER_FIXTURES = (
    "etcd",
    "etcd_factory",
    "etcd_cluster",
    "etcd_process",
    "control_plane",
    "control_plane_module",
    "control_plane_session",
)


def _failing_fixture(name: str) -> object:
    @pytest.fixture(name=name)
    def fail() -> None:
        pytest.fail(CONFLICT, pytrace=False)

    return fail


def _add_options(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Register options such as ``--etcd-command`` without importing the package. pytest stops at an unknown option."""
    package = find_spec("pyetcd")
    assert package and package.origin
    path = Path(package.origin).with_name("pytest_plugin.py")
    spec = spec_from_file_location("pyetcd_options", path)
    if spec and spec.loader and path.exists():
        plugin = module_from_spec(spec)
        spec.loader.exec_module(plugin)
        plugin.pytest_addoption(parser, pluginmanager)


if is_package_overwritten():
    pytest_addoption = _add_options
    globals().update({name: _failing_fixture(name) for name in SERVER_FIXTURES})
else:
    pytest_plugins = ["pyetcd.pytest_plugin"]
