"""Run the checks that CI leaves out, and print which stages passed, failed and were not run.

The logs and results are saved in build/release-check. If the working tree is clean, the table includes earlier results
for the same commit, so the stages can run at different times. The exit status is 0 if all selected stages passed.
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
from dataclasses import asdict, dataclass
from pathlib import Path

RESULTS = Path("build/release-check")
PASSED, FAILED, NOT_RUN = "passed", "failed", "not run"
COMPILERS = ("go", "cargo")


@dataclass(frozen=True)
class Stage:
    """The variable to pass to a make target, and the programs that the target needs in addition to COMPILERS."""

    variable: str = ""
    programs: tuple[str, ...] = ()


# The zeros give each value of --seed its own range of seeds.
STAGES = {
    "test-release": Stage(programs=("micromamba",)),
    "newest": Stage("NEWEST_TESTS=", ("micromamba",)),
    "histories": Stage(),
    "simulate": Stage("SIMULATE=--first {seed}00000 --cpu-seconds 600 --worlds swarm voters"),
    "simulate-compiled": Stage("SIMULATE=--first {seed}00000 --seeds 100"),
    "simulate-mutations": Stage(),
    "cluster-faults": Stage("FAULTS=--seed {seed}00", ("strace",)),
    "migrate-faults": Stage("MIGRATE=--first {seed}00"),
    "backup-faults": Stage("BACKUP=--first {seed}00", ("micromamba",)),
    "duel": Stage("DUEL_SEED={seed}00"),
    "exploration": Stage(programs=("micromamba",)),
    "envtest": Stage(programs=("micromamba",)),
    "upstream": Stage("UPSTREAM=--jobs 2"),  # Many of these tests allow only ten seconds to start a cluster.
    "mixed": Stage(),
    "upgrade": Stage(),
    "round-trip": Stage(),
    "soak": Stage(),
    "fuzz": Stage(),
    "replays": Stage(programs=("micromamba",)),
    "planted-bugs": Stage(programs=("micromamba",)),
    "hunt": Stage(programs=("strace",)),
    "compat": Stage(programs=("npm", "mvn")),
    "kubernetes": Stage(),
    "operators": Stage(),
    "migrate-mutations": Stage(),
    "migrate-kubernetes": Stage(),
}


@dataclass(frozen=True)
class Result:
    outcome: str = NOT_RUN
    seconds: int = 0
    details: str = ""


def clean_commit() -> str:
    """Return the current commit, or "" if the working tree has changes or is not a Git clone."""
    if not shutil.which("git"):
        return ""
    status = subprocess.run(["git", "status", "--porcelain"], capture_output=True)
    return "" if status.returncode or status.stdout else subprocess.getoutput("git rev-parse HEAD")


def saved_result(name: str, commit: str) -> Result:
    path = RESULTS / commit / f"{name}.json"
    return Result(**json.loads(path.read_text())) if commit and path.exists() else Result()


def save_result(name: str, commit: str, result: Result) -> None:
    if commit:
        (RESULTS / commit).mkdir(exist_ok=True)
        (RESULTS / commit / f"{name}.json").write_text(json.dumps(asdict(result)))


def run_stage(name: str, seed: int) -> Result:
    stage, log = STAGES[name], RESULTS / f"{name}.log"
    if missing := [program for program in (*COMPILERS, *stage.programs) if not shutil.which(program)]:
        return Result(details=f"Install {' and '.join(missing)}.")
    command = ["make", name, *([stage.variable.format(seed=seed)] if stage.variable else [])]
    print(f"==> {shlex.join(command)} > {log}", flush=True)
    # A stage must not pass because its tests were skipped or deselected.
    environment = os.environ | {"PYETCD_REQUIRE_TOOLS": "1", "MAKEFLAGS": "", "PYTEST": ""}
    start = time.monotonic()
    with log.open("wb") as output:
        status = subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    if status:
        print(*log.read_text(errors="replace").splitlines()[-40:], sep="\n", flush=True)
    return Result(FAILED if status else PASSED, round(time.monotonic() - start), shlex.join(command))


def print_table(results: dict[str, Result], commit: str) -> None:
    print(f"\nRelease check of {commit or 'uncommitted files'}\n\n{'Stage':<20}{'Result':<8}{'Time':>7}  Details")
    for name, result in results.items():
        duration = "" if result.outcome == NOT_RUN else f"{result.seconds // 60}:{result.seconds % 60:02}"
        print(f"{name:<20}{result.outcome:<8}{duration:>7}  {result.details}".rstrip())
    outcomes = [result.outcome for result in results.values()]
    print("\n" + ", ".join(f"{outcomes.count(outcome)} {outcome}" for outcome in (PASSED, FAILED, NOT_RUN)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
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
    RESULTS.mkdir(parents=True, exist_ok=True)
    results = dict.fromkeys(selected, Result())
    try:
        for name in selected:
            results[name] = run_stage(name, options.seed)
            save_result(name, commit, results[name])
    except KeyboardInterrupt:
        return 130
    finally:
        print_table({name: results.get(name) or saved_result(name, commit) for name in STAGES}, commit)
    return 0 if all(result.outcome == PASSED for result in results.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
