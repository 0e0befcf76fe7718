"""Run the Kubernetes storage tests against an etcd-compatible server.

The tests start the server themselves, with the command in the environment variable ``COMPAT_SERVER``. The output has
one line per test case, such as ``store: TestCreate pass``.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from pyetcd.launch.temporary_process import inherited_environment, start_process

from ..result_types import NotRun
from . import build

CANNOT_RUN = 77
OUTCOME = re.compile(r"^ *--- (PASS|FAIL|SKIP): (\S+) \(")
DETAIL_LINES = 60


def run_tests(feature: str, command: str, only: str = "") -> Iterator[tuple[str, str]]:
    """Run the Go test package for ``feature``, and yield the name and outcome of each test case.

    The outcome is "pass", "fail" or "skip", and the cases are yielded in order of completion. ``command`` starts a
    server that accepts etcd's flags. ``only`` is a pattern for Go's ``-run`` flag.

    Raises NotRun if the tests cannot be built.
    """
    directory, source = build.build_storage_tests()
    arguments = [
        str(directory / f"{feature}.test"),
        "-test.v",
        "-test.timeout=30m",
        *([f"-test.run={only}"] if only else []),
    ]
    with tempfile.TemporaryDirectory(prefix="kubernetes-storage-") as scratch:
        process = start_process(
            arguments,
            cwd=source / build.TEST_PACKAGES[feature],
            env={**inherited_environment(), "PYETCD_COMPAT_SERVER": command, "TMPDIR": scratch},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        )
        assert process.stdout is not None
        text = process.stdout.read()
        process.wait()
    yield from outcomes(text)
    if process.returncode:
        print("\n".join(text.splitlines()[-DETAIL_LINES:]), file=sys.stderr)
        yield "exit", "failed"


def outcomes(text: str) -> Iterator[tuple[str, str]]:
    """Yield (case, outcome) for every result line of ``go test -v``."""
    for line in text.splitlines():
        if found := OUTCOME.match(line):
            yield found[2], found[1].lower()


def main() -> int:
    """Run the storage tests: ``storage_suite.py [FEATURE [PATTERN]]``.

    FEATURE selects one Go package by its key in ``build.TEST_PACKAGES``, and PATTERN selects tests in that package. By
    default, all tests run.
    """
    wanted = sys.argv[1:2] or list(build.TEST_PACKAGES)
    pattern = sys.argv[2] if len(sys.argv) > 2 else ""
    try:
        for feature in wanted:
            for case, outcome in sorted(run_tests(feature, os.environ["COMPAT_SERVER"], pattern)):
                print(f"{feature}: {case} {outcome}", flush=True)
    except NotRun as reason:
        print(reason, file=sys.stderr)
        return CANNOT_RUN
    return 0


if __name__ == "__main__":
    sys.exit(main())
