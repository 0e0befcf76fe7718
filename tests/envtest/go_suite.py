"""``make envtest``: the command finds the bugs of a real controller. CI does not build controller-runtime."""

import pytest

from tests.envtest.runs import start
from tests.testing.control_plane.planes import assets
from tests.upstream_tools import ROOT

pytestmark = pytest.mark.timeout(1800)


def go_test(options, *arguments):
    command = "go", "test", "-C", ROOT / "tests/testing/envtest", "-vet=off", *arguments
    with start(*options.split(), "--", *command, **assets()) as process:
        output = "".join(process.communicate())
    return process.returncode, output


@pytest.mark.parametrize("options", ["", "--lag=2s --only=configmaps"])
def test_stale_cache_bug_is_hidden_unless_its_resource_lags(options):
    status, output = go_test(options, "-run=TestGeneratedNames", "./replicas")
    assert status == 0, output


@pytest.mark.parametrize("options", ["--lag=2s", "--lag=2s --only=pods"])
def test_lag_reveals_the_stale_cache_bug(options):
    status, output = go_test(options, "-run=TestGeneratedNames", "./replicas")
    assert status == 1 and "expected 1 Pod, found" in output, output


@pytest.mark.parametrize("options", ["", "--lag=2s", "--lag=2s --lost-responses=1 --gc"])
def test_corrected_controller_passes_beside_another_package(options):
    status, output = go_test(options, "-run=TestFixedNames|TestWebhook|TestReconciler", ".", "./replicas")
    assert status == 0 and "Ran 2 API servers" in output, output


@pytest.mark.parametrize(
    ("test", "expected", "message"),
    [
        ("TestFirstPodWithCachedReads", 1, "Possible duplicates: pods cached/web-*"),
        ("TestFirstPodWithDirectReads", 0, "Found no duplicates"),
        ("TestFixedNames", 0, "Skipped the second run"),
    ],
)
def test_search_reports_only_the_bug_although_all_assertions_pass(test, expected, message):
    status, output = go_test("--find-duplicates", f"-run={test}|TestReconciler", ".", "./replicas")
    assert status == expected and message in output and "FAIL" not in output, output
