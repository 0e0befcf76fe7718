"""A pytest plugin that leaves out the tests with the ``release`` mark, unless ``--release`` is given."""

import pytest


def pytest_addoption(parser):
    parser.addoption("--release", action="store_true", help="Also run the tests that are marked `release`.")


@pytest.hookimpl(tryfirst=True)
def pytest_itemcollected(item):
    if item.get_closest_marker("release"):
        item.add_marker(pytest.mark.all)


def pytest_collection_modifyitems(config, items):
    if not config.getoption("--release"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("release")])
        items[:] = [item for item in items if not item.get_closest_marker("release")]
