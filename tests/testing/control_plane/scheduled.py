"""Tests that need Helm, a Go build or many minutes. Only ``make exploration`` runs them."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from statistics import median

import pytest

from tests.testing.control_plane.planes import assets
from tests.testing.control_plane.suite_runner import SUITES, guide_files, run_pytest, users_environment
from tests.testing.control_plane.test_fixture import assert_identical_tests_pass
from tests.testing.control_plane.test_webhooks import ADMISSION

pytestmark = pytest.mark.timeout(3600)
BUGS = {
    "lost": "lost:create:configmaps/default/kept-*",
    "fail": "fail:create:configmaps/default/kept-*",
    "conflict": "conflict:update:configmaps/default/kept-*",
    "expire": "expire:deleted:greetings/*",
    "crash": "crash:create:configmaps/default/kept-*",
}


@pytest.fixture(scope="module", params=["kopf", "go"])
def run_suite(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("greeter")
    shutil.copy(SUITES / "greeter.py", folder / "test_a.py")
    if request.param == "go":
        subprocess.run(["go", "build", "-o", folder, "./greeter"], cwd=SUITES.parents[1] / "envtest", check=True)
        variables = {"OPERATOR": "./greeter", "OPERATOR_SCOPE": "function"}
    else:
        command = [sys.executable, "-m", "kopf", "run", "-A", "--standalone", str(SUITES / "kopf_greeter.py")]
        variables = {"OPERATOR": shlex.join(command), "OPERATOR_SCOPE": "module"}
    return lambda bug, *options, test="greetings": run_pytest(
        folder, f"test_a.py::test_{test}", "-k", bug, *options, **variables, **assets()
    )


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_is_found(run_suite, bug):
    output = run_suite(bug, "--explore-variant", BUGS[bug])
    assert f"failed: {bug}:" in output and "(recurred" in output and "before the fault was" not in output, output


@pytest.mark.parametrize("busy_processes", [0, 0, 0, 0, 2 * os.cpu_count()])
def test_correct_operator_raises_no_alarm(run_suite, busy_processes, request):
    for _ in range(busy_processes):
        process = subprocess.Popen([sys.executable, "-c", "while True: pass"])
        request.addfinalizer(process.wait)
        request.addfinalizer(process.kill)
    output = run_suite("correct", "--explore-faults")
    assert output.splitlines()[-1].startswith("1 passed"), output
    assert set(re.findall(r"\] (\w+):\S+ passed", output)) == set(BUGS), output


def test_benchmark_of_a_passing_variant(run_suite):
    plain = run_suite("correct", "--durations=0", "--durations-min=0", test="baseline")
    assert "7 passed" in plain, plain
    test = sum(median(map(float, re.findall(rf"([\d.]+)s {each} ", plain))) for each in ("setup", "call", "teardown"))
    variants = [
        float(each) for each in re.findall(r"passed in ([\d.]+) s", run_suite("correct", "--explore-variant=*kept*"))
    ]
    assert variants
    print(f"\nmedian test {test:.1f} s, median variant {median(variants):.1f} s, slowest variant {max(variants):.1f} s")


@pytest.mark.parametrize(("manager", "workers"), [(False, 2), (True, 0)])
def test_200_tests_that_create_the_same_objects_pass_in_random_order(tmp_path, manager, workers):
    assert_identical_tests_pass(tmp_path, 200, manager, workers)


def test_helm_installs_a_chart_with_a_webhook_only_into_the_control_plane(plane, tmp_path):
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    (tmp_path / "chart/templates/a.yaml").write_text(json.dumps(ADMISSION))
    (tmp_path / "test_chart.py").write_text(dict(guide_files("kubernetes-setup.md"))["test_chart.py"] + REDIRECTED)
    output = run_pytest(tmp_path, **users_environment(plane, tmp_path), **assets())
    assert "2 passed" in output and plane.reset() == [], output


REDIRECTED = """
@pytest.fixture(scope="session")
def control_plane_options():
    return {"webhooks": "redirect"}

def test_webhook_is_redirected(chart, control_plane):
    path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/a"
    assert b"https://127.0.0.1" in control_plane.api_server.get(path)[1]
"""
