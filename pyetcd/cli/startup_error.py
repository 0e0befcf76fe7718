"""Explains a failed startup in one final line.

The line is printed after the etcd-compatible log output, and only on a terminal.
"""

from __future__ import annotations

import re
import sys

from pyetcd.cli.command_table import SUB_COMMANDS
from pyetcd.errors import sentence
from pyetcd.operations.config.command_line import UsageError
from pyetcd.operations.config.flags import FLAGS
from pyetcd.operations.config.raw_flag_values import FatalExit

_IN_USE = re.compile(r"listen tcp (?P<address>\S+): (bind|listen): address already in use")


def print_last_line(text: str) -> None:
    """Print ``text`` to standard error after the log output. Do nothing if standard error is not a terminal."""
    if text and sys.stderr.isatty():
        print(f"\npyetcd: {text}", file=sys.stderr, flush=True)


def report_fatal_exit(exit_error: FatalExit, reason: str = "") -> int:
    """Print the message of ``exit_error`` to standard error, and return the status with which the process should exit.

    On a terminal, the function adds one line that explains the error. Pass ``reason`` to override that explanation.
    """
    sys.stderr.write(exit_error.text)
    print_last_line(reason or exit_error.reason)
    return exit_error.code


def describe_usage_error(problem: UsageError) -> str:
    """Return the message for an invalid flag. For an unknown flag, the message suggests a similar name."""
    from pyetcd.command_line.parser import did_you_mean

    if not problem.unknown_flag:
        return str(problem)
    return f"unknown flag --{problem.unknown_flag}{did_you_mean(problem.unknown_flag, FLAGS, '--')}"


def is_mistyped_command(argument: str) -> bool:
    """Return whether an unexpected first command-line argument should be reported as an unknown command.

    The alternative is to print the same JSON error as etcd, which a script may expect. The result is True if the
    argument resembles a pyetcd command. The result is also True if standard error is a terminal, because a person then
    reads the error.
    """
    from pyetcd.command_line.parser import did_you_mean

    return sys.stderr.isatty() or bool(did_you_mean(argument, SUB_COMMANDS))


def describe_unknown_command(argument: str) -> str:
    """Return the message for an argument that is neither a flag nor a command."""
    from pyetcd.command_line.parser import did_you_mean

    # "serve" resembles "test-server", but that server keeps no data.
    names = [name for name in SUB_COMMANDS if name != "test-server" or argument.lower().startswith("t")]
    advice = (
        "; run 'pyetcd' without a command to start the server, as in 'pyetcd --data-dir DIR', or 'pyetcd help' to list "
        "the commands"
    )
    return f'"{argument}" is not a command{did_you_mean(argument, names) or advice}'


def report_startup_failure(error: Exception) -> None:
    """Print why the server did not start. If an address is in use, name the flags that select another address."""
    match, flags = _IN_USE.search(str(error)), getattr(error, "flags", "")
    if match and flags:
        print_last_line(f"{match['address']} is in use by another process; choose another address with {flags}")
    else:
        print_last_line(sentence(error))
