"""A pytest plugin that fails a skipped test unless this module lists the skip. PYETCD_REQUIRE_TOOLS=1 enables it."""

import os

import pytest

from tests.upstream_tools import NO_ROCKSDB, are_tools_required


def allowed_reasons():
    """Return the beginnings of the skip messages that are expected in this environment."""
    reasons = [
        NO_ROCKSDB,  # `make newest` includes a Python version for which rocksdict has no wheel.
        "--offline does not allow",  # `make quick` selects its tests by skipping the others.
    ]
    if os.geteuid() != 0:  # An unprivileged user, as on GitHub's runners, may be denied mounts and namespaces.
        reasons += [
            "cannot create network namespaces",
            "cannot mount a small file system",
            "mounting a disk requires root",
            "overriding /etc/resolv.conf for a process requires root",
            "stalling a disk requires strace and namespaces",
            "this environment does not allow mounts",
            "this system does not let the test create a network namespace",
            "this user is not permitted to lock memory",
        ]
    return tuple(reasons)


def pytest_configure(config):
    if are_tools_required():
        config.pluginmanager.register(UnlistedSkips(allowed_reasons()))


class UnlistedSkips:
    def __init__(self, allowed):
        self._allowed = allowed

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self):
        return self._fail_if_unlisted((yield))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_make_collect_report(self):
        return self._fail_if_unlisted((yield))

    def _fail_if_unlisted(self, report):
        if not report.skipped:
            return report
        if hasattr(report, "wasxfail"):  # pytest does not count a failure that has this attribute.
            reason = f"expected failure: {vars(report).pop('wasxfail')}"
        else:
            reason = report.longrepr[2].removeprefix("Skipped: ")
        if not reason.startswith(self._allowed):
            report.outcome = "failed"
            report.longrepr = (
                f"unexpected skip of {report.nodeid}: {reason}. Provide what the test needs in .ci/run, or list the "
                "skip with its reason in tests/plugins/skips.py"
            )
        return report
