"""Run the Kubernetes end-to-end scenario and storage tests on etcd and pyetcd, and compare the results."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import shutil
import sys
from dataclasses import asdict
from pathlib import Path

from pyetcd.launch.split_command_line import split_command

from ..client_config import DirectoryClient
from ..report.totals import exit_status
from ..result_types import Row
from ..runner import Commands, run_client
from ..server_launcher import read_version
from . import build, report

HERE = Path(__file__).parent
PARTS = {"script": HERE, "members": HERE.with_name("kubernetes_members"), "storage": HERE.with_name(report.STORAGE)}
"""The values of --only: the scenario on one member, the scenario on three members, and the storage tests."""


def main() -> int:
    """Run the selected tests. Return 0 if the results match, 1 if they differ, and 2 if nothing was compared."""
    args = _parse_args()
    for path in filter(None, (args.results, args.report)):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.open("a").close()  # fail now rather than after half an hour
    load = os.getloadavg()[0]
    official, ours = _absolute(args.official), _absolute(args.ours)
    commands = Commands(official, ours, Path(split_command(official)[0]).parent)
    rows = [run_client(DirectoryClient(PARTS[part]), commands) for part in args.only or PARTS]
    rows = _merge_saved_results(args.results, rows)
    conditions = report.RunConditions(build.version(), read_version(official), read_version(ours), load)
    text = report.render_markdown(rows, conditions)
    print(text)
    if args.report:
        args.report.write_text(text)
    return exit_status(rows, require_all=args.require_all)


def _absolute(command: str) -> str:
    """Return a server command with an absolute program path, because the tests run it from other directories."""
    program, *flags = split_command(command)
    found = Path(program).absolute() if "/" in program else shutil.which(program) or program
    return shlex.join([str(found), *flags])


def _parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m pyetcd.compat.kubernetes", description=__doc__)
    parser.add_argument("--official", default=".peers/bin/etcd", help="Command that starts upstream etcd.")
    parser.add_argument("--ours", default="pyetcd", help="Command that starts the server under test.")
    parser.add_argument(
        "--only",
        choices=sorted(PARTS),
        action="append",
        help="Run only this group of tests: 'script' is the scenario on one etcd member, 'members' is the scenario on "
        "three members, and 'storage' is the Kubernetes storage tests. May be repeated.",
    )
    parser.add_argument("--require-all", action="store_true", help="Exit with status 2 if any test did not run.")
    parser.add_argument("--report", type=Path, help="Also write the Markdown report to this file.")
    parser.add_argument(
        "--results",
        type=Path,
        help="Save the results in this file. For tests that do not run this time, the report uses the results that "
        "earlier runs saved in the file.",
    )
    return parser.parse_args()


def _merge_saved_results(results: Path | None, rows: list[Row]) -> list[Row]:
    """Merge the test results ``rows`` into the JSON file ``results``, and return the merged list.

    A new result replaces an earlier result of the same test. If ``results`` is None, return ``rows`` unchanged.
    """
    if results is None:
        return rows
    earlier = json.loads(results.read_text() or "[]") if results.exists() else []
    now = {row.client for row in rows}
    kept = [report.row_from_json(fields) for fields in earlier if fields["client"] not in now]
    together = sorted([*rows, *kept], key=lambda row: row.client)
    results.write_text(json.dumps([asdict(row) for row in together], indent=1))
    return together


if __name__ == "__main__":
    sys.exit(main())
