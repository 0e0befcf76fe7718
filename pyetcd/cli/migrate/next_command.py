"""The command that ``pyetcd migrate plan`` suggests next."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.cli.migrate.terminal_output import format_command, indented
from pyetcd.command_line.redact_args import without_secrets


def start_command(plan_arguments: Sequence[str]) -> str:
    """Return ``start`` with the options of ``plan``, except for ``--fence``, which belongs to the cutover."""
    argv, words = ["pyetcd", "migrate", "start"], iter(plan_arguments[1:])
    for word in words:
        if word == "--fence":
            next(words, None)
        elif not word.startswith("--fence="):
            argv.append(word)
    note = "" if without_secrets(argv) == argv else "\n# Replace the asterisks with your password."
    return indented(format_command(argv) + note)
