"""The options and the exit status of ``pyetcd envtest``."""

from __future__ import annotations

import argparse
import os
import secrets
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from pyetcd.command_line.option_types import Duration, Integer
from pyetcd.command_line.parser import CommandParser
from pyetcd.envtest.programs import API_SERVER, CONTROLLER_MANAGER, find_program, override_variable
from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.envtest.suite import CannotStart, run_suite
from pyetcd.envtest.summary import summarize
from pyetcd.installation import require_rocksdb

COMMAND = "pyetcd envtest"
CANNOT_START = 127


def main(arguments: Sequence[str]) -> int:
    """Run the suite. Return its exit status, or 1 if it passed without the requested environment."""
    parser = build_parser()
    options = parser.parse_args(arguments)
    command = options.command[1:] if options.command[:1] == ["--"] else options.command
    if not command:
        parser.error(f"missing command. Pass it after '--', as in: {COMMAND} -- make test")
    if options.only and options.lag is None:
        parser.error("--only selects the resources for --lag. Also pass --lag")
    if options.seed is not None and options.lost_responses is None:
        parser.error("--seed selects the responses for --lost-responses. Also pass --lost-responses")
    require_rocksdb()
    settings = _settings(options)
    if settings.lost_share:
        _report(f"Losing responses with --seed {settings.seed}.")
    with TemporaryDirectory(prefix="pyetcd-envtest-", ignore_cleanup_errors=True) as path:
        run = RunDirectory(Path(path))
        run.write_settings(settings)
        try:
            status = run_suite(command, run)
        except CannotStart as error:
            _report(str(error))
            return CANNOT_START
        lines, errors = summarize(settings, run)
    for line in (*lines, *errors):
        _report(line)
    return status or int(bool(errors))


def _settings(options: argparse.Namespace) -> RunSettings:
    manager = os.environ.get(override_variable(CONTROLLER_MANAGER), "")
    return RunSettings(
        lag=options.lag or 0.0,
        resources=options.only or [],
        lost_share=options.lost_responses or 0.0,
        seed=secrets.randbelow(1_000_000) if options.seed is None else options.seed,
        api_server=os.environ.get(override_variable(API_SERVER), ""),
        controller_manager=find_program(CONTROLLER_MANAGER, manager) if options.gc else "",
        working_directory=os.getcwd(),
    )


def _report(line: str) -> None:
    print(f"{COMMAND}: {line}", file=sys.stderr, flush=True)


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd envtest``."""
    parser = CommandParser(
        COMMAND,
        """Run an unchanged Go envtest suite with pyetcd as its store. Without options, no fault is injected.

        The exit status is that of COMMAND. If COMMAND succeeds without starting an API server through pyetcd, the exit
        status is 1.""",
        """
        pyetcd envtest --lag 200ms -- make test
        pyetcd envtest --lag 200ms --only pods --lost-responses 0.2 --gc -- make test
        """,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add(
        "--lag",
        type=Duration(),
        metavar="DURATION",
        help="Delay watch events by this time, such as 200ms (default: no delay).",
    )
    add(
        "--only",
        type=_resources,
        action="extend",
        metavar="RESOURCES",
        help="Delay only these comma-separated resources, such as pods,jobs.batch (default: all).",
    )
    add(
        "--lost-responses",
        type=_share,
        metavar="SHARE",
        help="Return status 500 for this share, from 0 to 1, of the successful creations of objects with a controller "
        "owner (default: 0).",
    )
    add("--seed", type=Integer(), metavar="N", help="Repeat the choice of lost responses (default: random).")
    add("--gc", action="store_true", help="Collect garbage and delete namespaces. This needs kube-controller-manager.")
    add("command", nargs=argparse.REMAINDER, metavar="COMMAND", help="The command that runs the suite, after '--'.")
    return parser


def _resources(text: str) -> list[str]:
    if names := text.replace(",", " ").split():
        return names
    raise argparse.ArgumentTypeError(f"expected resources such as pods,jobs.batch, got {text!r}")


def _share(text: str) -> float:
    with suppress(ValueError):
        if 0 <= (share := float(text.strip().removesuffix("%")) / (100 if "%" in text else 1)) <= 1:
            return share
    raise argparse.ArgumentTypeError(f"expected a share from 0 to 1, such as 0.2 or 20%, got {text!r}")
