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
    if item.session.isinitpath(item.path):
        item.add_marker(pytest.mark.named)
    if mark := item.get_closest_marker("main_use"):
        item.user_properties.append(("main_use", mark.args[0]))  # xdist sends properties, but no arguments of marks.


def pytest_collection_modifyitems(config, items):
    if not config.getoption("--release"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("release")])
        items[:] = [item for item in items if not item.get_closest_marker("release")]


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter, exitstatus, config):
    yield
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and config.getoption("markexpr").startswith("not all"):
        terminalreporter.line("No short test matches. To run long tests, name their file or use `make test-all`.")
    for report in terminalreporter.stats.get("skipped", ()):
        if use := dict(getattr(report, "user_properties", ())).get("main_use"):
            reason = report.longrepr[2].removeprefix("Skipped: ")
            terminalreporter.line(f"The main use '{use}' was not tested, because {reason}.", yellow=True)
