"""Twisted's own reactor tests pass on the uvloop reactor, except those that the guide lists as not applicable."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys

import pytest

from tests.transport.net.twisted_suite import IN_NAMESPACE, MODULES
from tests.upstream_tools import ROOT


@pytest.mark.all
def test_reactor_passes_the_applicable_tests_from_the_twisted_test_suite() -> None:
    if not shutil.which(IN_NAMESPACE[0]) or subprocess.run([*IN_NAMESPACE, "true"], capture_output=True).returncode:
        pytest.skip("this system does not let the test create a network namespace")
    command = [sys.executable, "-m", "tests.transport.net.twisted_suite"]
    done = subprocess.run(command, cwd=ROOT, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    results = [json.loads(line) for line in done.stdout.splitlines()]
    failed = [f"{each['name']}\n{each['detail']}" for each in results if each["outcome"] == "failed"]
    assert not failed, "\n".join(failed)
    passed = [each["name"] for each in results if each["outcome"] == "passed"]
    assert {name.partition(".")[0] for name in passed} == set(MODULES) and len(passed) > len(results) / 2
