"""The ``pyetcd help`` command."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from pyetcd.cli.command_table import SUB_COMMANDS, SUMMARIES
from pyetcd.cli.parser_tree import command_tree
from pyetcd.cli.startup_error import describe_unknown_command
from pyetcd.command_line.parser import CommandParser

OVERVIEW = """\
Usage: pyetcd [FLAGS] | pyetcd COMMAND [ARGUMENTS]
Main uses:
  Run a server for etcdctl   pyetcd --data-dir demo.etcd
  Test with Kubernetes       pyetcd test-server --kubernetes, or pytest
  Migrate a running cluster  pyetcd migrate --from URL --data-dir copy.etcd
  Test conformance           pyetcd conformance run --server COMMAND

Commands:
{commands}
Run 'pyetcd help COMMAND' for details, or 'pyetcd --help' for the server flags.
"""


def main(arguments: Sequence[str]) -> int:
    """Print the help of the named command, or of ``pyetcd`` itself. An unknown command exits with status 2."""
    parser = build_parser()
    names = parser.parse_args(arguments).names
    if not names:
        commands = "".join(f"  {name:<13}{summary}\n" for name, summary in SUMMARIES.items() if name != "help")
        sys.stdout.write(OVERVIEW.format(commands=commands))
        return 0
    if names[0] not in SUB_COMMANDS:
        parser.error(describe_unknown_command(names[0]))
    command = command_tree(names[:1])
    for name in names:
        if command.commands and name not in command.commands:
            command.error(command.describe_unknown_command(name))
        command = command.selected_by([name])
    command.print_help()
    return 0


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd help``."""
    parser = CommandParser(
        "pyetcd help",
        "Show help for a command. Without a command, list the main uses and all commands.",
        """
        pyetcd help
        pyetcd help backup restore
        """,
    )
    parser.add_argument(
        "names",
        nargs="*",
        metavar="COMMAND",
        help="The command to show help for, such as 'backup' or 'backup restore'.",
    )
    return parser
