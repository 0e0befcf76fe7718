"""Run each fuzz target with atheris, in a separate process.

Inputs that cause a failure are saved in ``.fuzz/NAME/`` next to the corpus, and the exit status is then 1.

usage: python -m tests.fuzz [--target NAME]... [--seconds N]
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from pathlib import Path

FOLDER = Path(__file__).parents[2] / ".fuzz"


def main() -> int:
    parser = argparse.ArgumentParser(prog="make fuzz")
    parser.add_argument("--target", action="append", help="Run only this target. May be repeated.")
    parser.add_argument("--seconds", type=int, default=60, help="Time limit for each target (default: 60).")
    parser.add_argument("--one", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.one:
        return fuzz(arguments.one, arguments.seconds)
    from tests.fuzz.targets import TARGETS

    failed = [name for name in arguments.target or TARGETS if not _fuzz_in_subprocess(name, arguments.seconds)]
    print(f"{len(failed)} failed: {', '.join(failed)}" if failed else "no failures found")
    return 1 if failed else 0


def _fuzz_in_subprocess(name: str, seconds: int) -> bool:
    print(f"== {name}", flush=True)
    command = [sys.executable, "-m", "tests.fuzz", "--one", name, "--seconds", str(seconds)]
    return subprocess.run(command, check=False).returncode == 0


def fuzz(name: str, seconds: int) -> int:
    """Fuzz one target. atheris exits the process at the time limit or at the first failure."""
    import atheris

    with atheris.instrument_imports(include=["pyetcd"]):
        from tests.fuzz.targets import TARGETS

    target = TARGETS[name]
    corpus = FOLDER / name / "corpus"
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(target.seeds):
        (corpus / f"seed-{number}").write_bytes(seed)
    limits = (f"-max_total_time={seconds}", f"-max_len={target.largest}", "-timeout=20", "-rss_limit_mb=2000")
    options = (*limits, f"-artifact_prefix={FOLDER / name}/", "-print_final_stats=1", "-verbosity=0", str(corpus))
    atheris.Setup([name, *options], target.run)
    atheris.Fuzz()
    return 0


if __name__ == "__main__":
    sys.exit(main())
