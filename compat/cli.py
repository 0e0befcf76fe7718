"""Parse ``pyetcd compat``: run and list.

Exit codes: 0 the same, 1 different, 2 nothing could be judged.
"""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from pyetcd.command_parser import CommandParser
from pyetcd.errors import sentence
from pyetcd.launch.command import words_of
from pyetcd.launch.proxies import exceptions
from pyetcd.launch.python import python_module

from .model import NotRun

CANNOT_JUDGE = 2
BUILT_OFFICIAL = Path(__file__).resolve().parent.parent / ".peers" / "bin" / "etcd"


def main(argv: Sequence[str]) -> int:
    """Run a command; ``argv`` is without the program name."""
    arguments = _parser().parse_args(list(argv))
    try:
        return _run(arguments) if arguments.command == "run" else _list(arguments)
    except BrokenPipeError:  # `| head`, which is no judgement
        raise
    except (NotRun, LookupError, OSError) as error:
        print(f"pyetcd compat: {sentence(error)}", file=sys.stderr)
        return CANNOT_JUDGE
    except KeyboardInterrupt:
        print("pyetcd compat: interrupted, nothing was judged", file=sys.stderr)
        return CANNOT_JUDGE


def _parser() -> argparse.ArgumentParser:
    parser = CommandParser(
        prog="pyetcd compat",
        description="Run other people's clients on official etcd and on pyetcd, and compare what they saw.",
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND", dest="command")
    run = commands.add_parser("run", help="print the matrix: client by feature, ours beside official")
    run.add_argument("--official", metavar="COMMAND", help="official etcd (default: etcd of `make peers`, or on PATH)")
    run.add_argument("--ours", metavar="COMMAND", help="the server beside it (default: this installation's pyetcd)")
    run.add_argument("--json", metavar="FILE", help="write every cell as JSON; - is standard output")
    run.add_argument("--html", metavar="FILE", help="write the matrix as a self-contained page")
    for command in (run, commands.add_parser("list", help="the clients and their features")):
        command.add_argument("--only", metavar="NAME", action="append", default=[], help="client or glob; repeatable")
        command.add_argument("--skip", metavar="NAME", action="append", default=[], help="client or glob to leave out")
        command.add_argument("--fast", action="store_true", help="only those that `make test` runs")
    return parser


def _run(arguments: argparse.Namespace) -> int:
    from rich.console import Console

    from .client_list import select
    from .report import Report, show, write_html, write_json
    from .runner import Commands, run_client
    from .server import version_of

    os.environ.update(exceptions(os.environ))  # for the clients of every language
    clients = select(arguments.only, arguments.skip, fast=arguments.fast)
    for path in (arguments.html, arguments.json):
        if path and path != "-":
            open(path, "a").close()  # found out before the run, not behind it
    official, ours = arguments.official or _official(), arguments.ours or _ours()
    versions = version_of(official), version_of(ours)
    console = Console(stderr=True, highlight=False, markup=False, emoji=False, soft_wrap=True)
    tools = Path(shutil.which(words_of(official)[0]) or official).resolve().parent
    rows = []
    for client in clients:
        console.print(f"{client.name} …")
        rows.append(run_client(client, Commands(official, ours, tools)))
    report = Report(*versions, tuple(rows))
    for path, write in ((arguments.html, write_html), (arguments.json, write_json)):
        if path:
            _write(path, write(report))
    show(report, console)
    return report.exit_code()


def _list(arguments: argparse.Namespace) -> int:
    from .client_list import select

    for client in select(arguments.only, arguments.skip, fast=arguments.fast):
        print(f"{client.name:16} {client.title}: {', '.join(client.features)}")
    return 0


def _official() -> str:
    """Return the command of official etcd.  Raises NotRun when there is none."""
    if named := os.environ.get("PYETCD_COMPAT_OFFICIAL"):
        return named
    for path in (str(BUILT_OFFICIAL), "etcd"):
        if found := shutil.which(path):
            return shlex.quote(found)
    raise NotRun("there is no official etcd to compare with: `make peers` builds it, --official names it")


def _ours() -> str:
    script = Path(sys.executable).with_name("pyetcd")
    words = [str(script)] if script.exists() else list(python_module("pyetcd.cli.main"))
    return shlex.join(words)


def _write(path: str, text: str) -> None:
    if path == "-":
        sys.stdout.write(text)
    else:
        Path(path).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
