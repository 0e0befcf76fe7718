"""Parses the command line in the same way as Go's flag package (docs/protocol/flags.md#command-line).

The accepted forms are ``-x v``, ``--x v``, ``-x=v`` and ``--x=v``. A Boolean flag takes a value only after ``=``.
Parsing stops at ``--`` or at the first argument that is not a flag.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.go_compat.flag_values import ValueSyntaxError
from pyetcd.go_compat.quote import quote
from pyetcd.operations.config.flags import FLAGS
from pyetcd.operations.config.raw_flag_values import Settings


class UsageError(Exception):
    """The command line is invalid. The message and the usage go to standard error, and the exit status is 2."""

    unknown_flag = ""
    """The name of the unknown flag, if that is the problem."""


class HelpRequested(Exception):
    """The command line contains ``-h`` or ``--help``."""


def parse_command_line(argv: Sequence[str]) -> Settings:
    """Parse the arguments, which do not include the program name.

    Raises:
        UsageError: If a flag is malformed or unknown, or its value is missing or invalid.
        HelpRequested: If the parser reaches ``-h`` or ``--help``.
    """
    settings = Settings()
    position = 0
    while position < len(argv):
        argument = argv[position]
        if len(argument) < 2 or argument[0] != "-":
            break
        position += 1
        if argument == "--":
            break
        position = _parse_flag(settings, argument, argv, position)
    settings.positional = list(argv[position:])
    return settings


def _parse_flag(settings: Settings, argument: str, argv: Sequence[str], position: int) -> int:
    body = argument[2:] if argument.startswith("--") else argument[1:]
    if body[:1] in ("", "-", "="):
        raise UsageError(f"bad flag syntax: {argument}")
    name, has_value, value = body.partition("=")
    flag = FLAGS.get(name)
    if flag is None:
        if name in ("help", "h"):
            raise HelpRequested
        problem = UsageError(f"flag provided but not defined: -{name}")
        problem.unknown_flag = name
        raise problem
    if not has_value:
        if flag.kind.is_boolean:
            value = "true"
        elif position < len(argv):
            value, position = argv[position], position + 1
        else:
            raise UsageError(f"flag needs an argument: -{name}")
    try:
        settings.set_from_text(flag, value)
    except ValueSyntaxError as error:
        what = "invalid boolean value {} for -{}: {}" if flag.kind.is_boolean else "invalid value {} for flag -{}: {}"
        raise UsageError(what.format(quote(value), name, error)) from None
    return position
