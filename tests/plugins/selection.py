"""A pytest plugin for the marks that decide where a test runs. See CONTRIBUTING.md#choose-where-a-test-runs."""

import pytest

REPEATED_ON_WHEEL = (
    "tests/conformance/test_pyetcd.py",
    "tests/e2e/",
    "tests/clusters/test_three_members.py",
)
"""CI's second pass repeats the short tests of these paths with the mypyc build."""


def pytest_addoption(parser):
    parser.addoption("--release", action="store_true", help="Also run the tests that are marked `release`.")


@pytest.hookimpl(tryfirst=True)
def pytest_itemcollected(item):
    if item.get_closest_marker("release"):
        item.add_marker(pytest.mark.all)
    if item.nodeid.startswith(REPEATED_ON_WHEEL):
        item.add_marker(pytest.mark.wheel)


def pytest_collection_modifyitems(config, items):
    if not config.getoption("--release"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("release")])
        items[:] = [item for item in items if not item.get_closest_marker("release")]
