"""The ``pyetcd help`` command."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from pyetcd.cli.command_table import SUB_COMMANDS
from pyetcd.cli.parser_tree import command_tree
from pyetcd.cli.server_help import USAGE, help_text, overview_text
from pyetcd.cli.startup_error import describe_unknown_command
from pyetcd.command_line.parser import CommandParser


def main(arguments: Sequence[str]) -> int:
    """Print the help of the named command, or of ``pyetcd`` itself. An unknown command exits with status 2."""
    parser = build_parser()
    names = parser.parse_args(arguments).names
    if not names:
        sys.stdout.write(f"{USAGE}\n{overview_text()}{help_text()}")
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
        "Show help for a command. Without a command, list all commands and the server flags.",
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
