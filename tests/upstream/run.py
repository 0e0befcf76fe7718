"""Run one top-level test of a suite, and parse the results of its cases."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from tests.upstream.checkout import Suite
from tests.upstream.launcher import lay_out

VERDICT = re.compile(r"^\x16?\s*--- (PASS|FAIL|SKIP): (\S+) \(([0-9.]+)s\)", re.MULTILINE)
BEGUN = re.compile(r"^\x16?=== RUN\s+(\S+)", re.MULTILINE)
NETWORK = "ip link set lo up && ip addr add 192.0.2.1/32 dev lo && ip route add default dev lo src 192.0.2.1"
GRACE = 20.0
"""The number of seconds after its own time limit at which a test binary is killed."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The log of a top-level test, and the result of each case: "pass", "fail" or "skip"."""

    verdicts: dict[str, str]
    log: str


def run(
    suite: Suite,
    test: str,
    server: list[str],
    *,
    cases: Iterable[str] = (),
    limit: float = 300.0,
    below: Iterable[str] = (),
    flags: Iterable[str] = (),
) -> Outcome:
    """Run ``test`` with ``server`` as its etcd, for at most ``limit`` seconds.

    ``cases`` selects cases of the test. ``below`` is a wrapper command for the test binary, and ``flags`` are
    additional flags for the test binary.
    """
    with tempfile.TemporaryDirectory(prefix="upstream-", ignore_cleanup_errors=True) as name:
        directory = Path(name)
        programs = lay_out(directory / "bin", server)
        command = [*below, str(suite.program), "-test.v=test2json", f"-test.run={pattern(test, cases)}"]
        command += [f"-test.timeout={limit:.0f}s", f"-bin-dir={programs}", *flags]
        environment = {**os.environ, "TMPDIR": str(directory), "RESULTS_DIR": str(directory / "results")}
        working_directory = create_working_directory(suite, directory)
        log = run_with_timeout(
            [*own_network(), *command], working_directory, environment, directory / "log", limit + GRACE
        )
        return Outcome(verdicts(log), log)


def create_working_directory(suite: Suite, folder: Path) -> Path:
    """Create an empty working directory from which the suite's relative paths resolve.

    The tests cannot run in the cache, because servers write data to their working directory.
    """
    (folder / "etcd.conf.yml.sample").symlink_to(suite.sample)
    (folder / "tests" / suite.name).mkdir(parents=True)
    (folder / "tests" / "fixtures").symlink_to(suite.fixtures)
    return folder / "tests" / suite.name


def run_with_timeout(command: list[str], cwd: Path, environment: dict[str, str], log: Path, limit: float) -> str:
    """Run a command in a new session, and return its output. Kill the entire session after ``limit`` seconds."""
    with log.open("wb") as sink:
        running = subprocess.Popen(
            command, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, stdout=sink, stderr=subprocess.STDOUT,
            start_new_session=True,
        )  # fmt: skip
        try:
            with contextlib.suppress(subprocess.TimeoutExpired):
                running.wait(limit)
        finally:
            kill_session(running)
    return log.read_bytes().decode("utf-8", "replace")


def kill_session(leader: subprocess.Popen[bytes]) -> None:
    """Kill the test's remaining processes. This ends its PID namespace, including any servers that it left running."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGKILL)
    leader.wait()


def own_network() -> list[str]:
    """Return a command prefix that runs a test in new network and PID namespaces, if they are available.

    The suites use fixed ports from 20000, and start each server in its own session. The namespaces prevent port
    conflicts and leftover processes. The network has a second address, which the suites find through the default route.
    """
    if shutil.which("unshare") is None or shutil.which("ip") is None:
        return []
    shell = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    shell += ["sh", "-c", f'{NETWORK} && "$@"', "sh"]
    return shell if subprocess.run([*shell, "true"], capture_output=True).returncode == 0 else []


def pattern(test: str, cases: Iterable[str]) -> str:
    """Return Go's -test.run pattern for a test or some of its cases, with one regular expression per level."""
    levels: list[set[str]] = []
    for case in cases:
        for depth, part in enumerate(case.split("/")[1:]):
            levels += [set()] if depth == len(levels) else []
            levels[depth].add(re.escape(part).replace("\\ ", " "))
    return "/".join([f"^{test}$", *(f"^({'|'.join(sorted(level))})$" for level in levels)])


def verdicts(log: str) -> dict[str, str]:
    """Return the result of every case that has no subtests. A case that started but never finished counts as failed."""
    found = dict.fromkeys(BEGUN.findall(log), "fail")
    found.update({name: verdict.lower() for verdict, name, _ in VERDICT.findall(log)})
    parents = {name.rsplit("/", depth)[0] for name in found for depth in range(1, name.count("/") + 1)}
    return {name: verdict for name, verdict in found.items() if name not in parents}
