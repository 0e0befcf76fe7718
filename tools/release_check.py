"""Run the checks that CI leaves out, and print which stages passed, failed and were not run.

The logs and results are saved in build/release-check. If the working tree is clean, the table includes earlier results,
so the stages can run at different times. Each stage shows all of its runs, including failed ones, at the newest commit
of this branch that it has tested. The exit status is 0 if all selected stages passed this time.
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, replace
from pathlib import Path

RESULTS = Path("build/release-check")
PASSED, FAILED, NOT_RUN = "passed", "failed", "not run"
COMPILERS = ("go", "cargo")
SELECTING_VARIABLES = {
    "FUZZ", "HAPROXY_SUITES", "HISTORIES", "HUNT", "KUBEBUILDER_ASSETS", "MAKEFLAGS", "MIGRATE", "MIXED", "PLANTED",
    "PYETCD_UNDER_TEST", "PYTEST", "PYTEST_ADDOPTS", "REPLAYS", "SIMULATE", "SOAK", "UPGRADE", "UPSTREAM",
}  # fmt: skip
"""Environment variables that would make a stage run fewer tests, or test another server."""


@dataclass(frozen=True)
class Stage:
    """A make target, with the variable to pass to it, and the programs that it needs in addition to COMPILERS."""

    summary: str
    variable: str = ""
    programs: tuple[str, ...] = ()


# The zeros give each value of --seed its own range of seeds.
STAGES = {
    # Many of these tests allow only ten seconds to start a cluster.
    "upstream": Stage(
        "Run etcd's own test suites against pyetcd.", "UPSTREAM=--jobs 2 --output build/upstream/results.md"
    ),
    "robustness": Stage("Run etcd's robustness tests against pyetcd."),
    "test-compiled": Stage(
        "Run the tests of `make test` with the mypyc build as the server.", programs=("micromamba",)
    ),
    "test-release": Stage("Run further seeds, versions and sizes of the tests.", programs=("micromamba",)),
    "oldest": Stage("Run tests with the oldest supported version of each dependency."),
    "newest": Stage("Run the client and fixture tests on Python 3.15.", "NEWEST_TESTS=", ("micromamba",)),
    "histories": Stage("Migrate 30 generated clusters of old etcd releases with every method."),
    "simulate": Stage(
        "Run the deterministic simulation with fault injection.",
        "SIMULATE=--first {seed}00000 --cpu-seconds 600 --worlds swarm voters",
    ),
    "simulate-compiled": Stage("Run the simulation with the mypyc build.", "SIMULATE=--first {seed}00000 --seeds 100"),
    "simulate-mutations": Stage("Plant known bugs, which the simulation must find."),
    "simulate-client": Stage(
        "Run the programs of the client guides through simulated outages.", "SIMULATE=--first {seed}00000 --seeds 500"
    ),
    "cluster-faults": Stage("Inject faults into a three-node cluster.", "FAULTS=--seed {seed}00", ("strace",)),
    "migrate-faults": Stage("Inject faults into migrations, rollbacks and exports.", "MIGRATE=--first {seed}00"),
    "backup-faults": Stage(
        "Inject faults into a backup, its cluster, its archive and its clock.",
        "BACKUP=--first {seed}00",
        ("micromamba",),
    ),
    "duel": Stage("Compare the responses of etcd and pyetcd to random requests.", "DUEL_SEED={seed}00"),
    "exploration": Stage("Explore faults in a kopf and a Go operator, and test Helm.", programs=("micromamba",)),
    "envtest": Stage("Check that `pyetcd envtest` finds a Go controller's bugs.", programs=("micromamba",)),
    "mixed": Stage("Test clusters that mix pyetcd with etcd 3.5, 3.6 and 3.7."),
    "upgrade": Stage("Test a rolling upgrade and a rollback under load."),
    "round-trip": Stage("Move 200,000 keys from etcd to pyetcd and back, as files."),
    "soak": Stage("Check memory, file and disk usage under sustained load and crashes."),
    "fuzz": Stage("Fuzz the parsers of untrusted input with Atheris."),
    "replays": Stage("Count the false differences in replays of real applications.", programs=("micromamba",)),
    "planted-bugs": Stage("Check the conformance verdicts on servers with planted bugs.", programs=("micromamba",)),
    "t4": Stage("Run the conformance tests against T4.", programs=("micromamba",)),
    "kine-verdict": Stage("Check that kine's Kubernetes verdict has only confirmed causes.", programs=("micromamba",)),
    "hunt": Stage("Reproduce known bugs of old etcd versions with fault injection.", programs=("strace",)),
    "compat": Stage(
        "Run third-party clients against etcd and pyetcd.", "COMPAT=--require-all --skip 'kubernetes*'", ("npm", "mvn")
    ),
    "kubernetes": Stage(
        "Run kube-apiserver and its storage tests against etcd and pyetcd.", "KUBERNETES=--require-all"
    ),
    "operators": Stage("Test the control plane fixtures on the newest Kubernetes.", programs=("micromamba",)),
    "migrate-mutations": Stage("Plant bugs in the migration, which its checker must find."),
    "migrate-kubernetes": Stage("Migrate a control plane under load, and roll back."),
    "proxy-versions": Stage(
        "Test the proxy with the oldest and the newest HAProxy of Debian.", programs=("micromamba", "apt-get")
    ),
}


@dataclass(frozen=True)
class Result:
    outcome: str = NOT_RUN
    seconds: int = 0
    details: str = ""
    commit: str = ""


def git(*arguments: str) -> bytes:
    """Return the output of a Git command, which is empty outside a clone."""
    return subprocess.run(["git", *arguments], capture_output=True).stdout if shutil.which("git") else b""


def clean_commit(*status_options: str) -> str:
    """Return the current commit, or "" if the working tree has changes or is not a Git clone."""
    changes = git("status", "--porcelain", *status_options)
    return "" if changes else git("rev-parse", "--verify", "HEAD").decode().strip()


def tracked_state() -> bytes:
    return git("rev-parse", "HEAD") + git("diff", "HEAD")


def saved_results(name: str, commit: str) -> list[Result]:
    path = RESULTS / commit / f"{name}.jsonl"
    lines = path.read_text().splitlines() if commit and path.exists() else []
    return [Result(**json.loads(line) | {"commit": commit}) for line in lines]


def tested_commits(commit: str) -> list[str]:
    """Return ``commit`` and its ancestors, newest first, if they have saved results."""
    return [each for each in git("rev-list", commit).decode().split() if (RESULTS / each).exists()] if commit else []


def newest_results(name: str, commits: list[str]) -> list[Result]:
    return next(filter(None, (saved_results(name, each) for each in commits)), [])


def save_result(name: str, commit: str, result: Result) -> None:
    """Add a result to the stage's earlier results, and keep the log of a failure."""
    (RESULTS / commit).mkdir(exist_ok=True)
    with (RESULTS / commit / f"{name}.jsonl").open("a") as file:
        print(json.dumps(asdict(result)), file=file)
    if result.outcome == FAILED:
        shutil.copyfile(RESULTS / f"{name}.log", RESULTS / commit / f"{name}-{len(saved_results(name, commit))}.log")


def run_stage(name: str, seed: int) -> Result:
    stage, log = STAGES[name], RESULTS / f"{name}.log"
    if missing := [program for program in (*COMPILERS, *stage.programs) if not shutil.which(program)]:
        return Result(details=f"Install {' and '.join(missing)}.")
    command = ["make", name, *([stage.variable.format(seed=seed)] if stage.variable else [])]
    print(f"==> {shlex.join(command)} > {log}", flush=True)
    # A stage must not pass because its tests were skipped or deselected.
    environment = {key: value for key, value in os.environ.items() if key not in SELECTING_VARIABLES}
    environment["PYETCD_REQUIRE_TOOLS"] = "1"
    start, source = time.monotonic(), tracked_state()
    with log.open("wb") as output:
        status = subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    if status:
        print(*log.read_text(errors="replace").splitlines()[-40:], sep="\n", flush=True)
    seconds = round(time.monotonic() - start)
    if tracked_state() != source:
        return Result(FAILED, seconds, f"Tracked files changed during `{shlex.join(command)}`. See `git status`.")
    return Result(FAILED if status else PASSED, seconds, shlex.join(command))


def print_table(results: dict[str, list[Result]], commit: str) -> None:
    """Print a row for each run of each stage, from the oldest to the newest."""
    print(f"\nRelease check of {commit or 'uncommitted files'}\n")
    print(f"{'Stage':<20}{'Result':<8}{'Commit':<8}{'Time':>7}  Details")
    rows = [(name, result) for name, runs in results.items() for result in runs or [Result()]]
    for name, result in rows:
        duration = "" if result.outcome == NOT_RUN else f"{result.seconds // 60}:{result.seconds % 60:02}"
        print(f"{name:<20}{result.outcome:<8}{result.commit[:8]:<8}{duration:>7}  {result.details}".rstrip())
    outcomes = [result.outcome for _, result in rows]
    print("\n" + ", ".join(f"{outcomes.count(outcome)} {outcome}" for outcome in (PASSED, FAILED, NOT_RUN)))
    if outdated := {name for name, result in rows if result.commit not in ("", commit)}:
        print(f"Stages from earlier commits: {len(outdated)}. Repeat those that the later changes affect.")


def main() -> int:
    stages = "".join(f"\n  {name:<20}{stage.summary}" for name, stage in STAGES.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"stages:{stages}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("stages", nargs="*", metavar="STAGE", help="Run only these stages (default: all).")
    parser.add_argument("--seed", type=int, default=1, help="Select the range of random seeds (default: 1).")
    parser.add_argument("--list", action="store_true", help="Print the names of the stages as JSON, and exit.")
    options = parser.parse_args()
    if options.list:
        print(json.dumps(list(STAGES)))
        return 0
    if unknown := [name for name in options.stages if name not in STAGES]:
        parser.error(f"unknown stage {unknown[0]!r}. Choose from {', '.join(STAGES)}")
    if options.seed < 1:
        parser.error(f"--seed must be at least 1, got {options.seed}")

    selected, commit = options.stages or list(STAGES), clean_commit()
    # An untracked file could make a stage pass, but it must not hide a failure.
    saved_under = {PASSED: commit, FAILED: clean_commit("--untracked-files=no")}
    RESULTS.mkdir(parents=True, exist_ok=True)
    commits = tested_commits(commit)
    earlier = {name: newest_results(name, [commit] if name in selected else commits) for name in STAGES}
    results, source = dict.fromkeys(selected, Result()), tracked_state()
    try:
        for name in results:
            results[name] = run_stage(name, options.seed)
            if tested := saved_under.get(results[name].outcome):
                results[name] = replace(results[name], commit=tested)
                save_result(name, tested, results[name])
            if tracked_state() != source:
                break  # The remaining stages would test other code than the table names.
    except KeyboardInterrupt:
        return 130
    finally:
        print_table(earlier | {name: [*earlier[name], result] for name, result in results.items()}, commit)
    return 0 if all(result.outcome == PASSED for result in results.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
