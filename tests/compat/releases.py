"""Record how a server's responses differ from those of etcd 3.7.1, as text that a test can compare."""

from __future__ import annotations

import argparse
import json
import shlex
import subprocess
import sys
from pathlib import Path

from tests.servers import command_under_test

RECORDED = Path(__file__).resolve().parent.parent / "testdata" / "compat"
CASES = (
    "auth/roles", "health/http", "kv/range_keys_only_lease", "kv/range_stream", "maintenance/hash_kv",
    "traps/27_one_port", "traps/29_snapshot", "traps/30_auth_revision", "traps/30_ids_and_terms",
)  # fmt: skip
"""Fast cases that cover the behavior that ``--compat-release`` emulates."""


CONNECT_ERROR = "failed to connect to all addresses"
"""The error of a gRPC client whose handshake timed out on an overloaded machine. Such a case is run again."""


def differences(server: str, tries: int = 5) -> str:
    """Return a description of each step whose response differs from that of etcd 3.7.1."""
    found: dict[str, str] = {}
    wanted = list(CASES)
    for _ in range(tries):
        found |= _differences(server, wanted)
        wanted = [name for name in wanted if CONNECT_ERROR in found[name]]
        if not wanted:
            break
    return "".join(found[name] for name in sorted(found))


def _differences(server: str, names: list[str]) -> dict[str, str]:
    """Return the differences by case."""
    only = [argument for name in names for argument in ("--only", name)]
    command = [sys.executable, "-m", "pyetcd.conformance.cli", "run", "--server", server, "--any-release"]
    done = subprocess.run([*command, *only, "--json", "-"], capture_output=True, text=True)
    if not done.stdout:
        raise RuntimeError(done.stderr)
    return {case["name"]: "".join(_of_case(case)) for case in json.loads(done.stdout)["cases"]}


def _of_case(case: dict[str, object]) -> list[str]:
    if case["broken"]:
        return [f"{case['name']}: could not run: {case['broken']}\n"]
    found: list[dict[str, object]] = case["differences"]  # type: ignore[assignment]
    return [
        f"{case['name']}:{one['line']} {one['method']}\n  3.7.1: {one['recorded']}\n  here:  {one['actual']}\n"
        for one in found
    ]


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("release")
    parser.add_argument("--server")
    parser.add_argument("--rewrite", action="store_true")
    arguments = parser.parse_args()
    ours = shlex.join([*command_under_test(), f"--compat-release={arguments.release}"])
    text = differences(arguments.server or ours)
    if arguments.rewrite:
        RECORDED.mkdir(exist_ok=True)
        (RECORDED / f"release-{arguments.release}.txt").write_text(text)
    else:
        print(text, end="")


if __name__ == "__main__":
    main()
