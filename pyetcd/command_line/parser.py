"""The argument parser that all pyetcd commands share.

Every parser has a description and examples. A usage error prints the usage, followed by one line that names the mistake
and suggests a similar command, option or value.
"""

from __future__ import annotations

import argparse
import sys
import textwrap
from collections.abc import Iterable, Sequence
from difflib import get_close_matches
from typing import Any, NoReturn

USAGE_ERROR = 2
TEXT_WIDTH = 79
NEVER_EMPTY = {
    "--from", "--to", "--seed", "--data-dir", "--output", "--spool", "--endpoint", "--reference", "--server",
    "--kubeconfig", "--encryption-key-file", "--cert-file", "--trusted-ca-file", "--client-crl-file",
    "--ours", "--official", "--cases", "--encryption-provider-config",
}  # fmt: skip
"""Options whose absence selects another cluster, directory or mode, so that an unset shell variable must not pass."""


class CommandParser(argparse.ArgumentParser):
    """The parser of one command, which can have subcommands.

    The name of the selected subcommand is stored in the ``verb`` attribute of the result.

    Args:
        prog: The command as the user types it, such as ``pyetcd backup``.
        description: Paragraphs that are separated by blank lines. The parser wraps each paragraph.
        examples: Shell commands and ``#`` comments. The parser keeps their line breaks.

    Attributes:
        commands: The parser of each subcommand, by its name.
        summaries: The one-line summary of each subcommand, by its name.
    """

    def __init__(self, prog: str, description: str, examples: str) -> None:
        self.examples = textwrap.dedent(examples).strip()
        super().__init__(
            prog=prog,
            description="\n\n".join(map(wrap, description.split("\n\n"))),
            epilog=f"examples:\n{textwrap.indent(self.examples, '  ')}",
            formatter_class=_Formatter,
            allow_abbrev=False,
            add_help=False,
            color=False,  # Python 3.14 colors a redirected standard error if standard output is a terminal.
        )
        self.add_argument("-h", "--help", action="help", help="Show this help and exit.")
        self.commands: dict[str, CommandParser] = {}
        self.summaries: dict[str, str] = {}
        self._command_action: Any = None

    def add_command(self, name: str, summary: str, description: str, examples: str) -> CommandParser:
        """Add a subcommand and return its parser. The summary appears in this parser's list of commands."""
        parser = CommandParser(f"{self.prog} {name}", description, examples)
        self.attach(name, summary, parser)
        return parser

    def attach(self, name: str, summary: str, parser: CommandParser) -> None:
        """Add an existing parser as a subcommand."""
        if self._command_action is None:
            # argparse calls `parser_class` to create each subparser, so a function can supply an existing parser.
            factory: Any = lambda existing, **_: existing  # noqa: E731
            self._command_action = self.add_subparsers(
                title="commands", dest="verb", metavar="COMMAND", required=True, parser_class=factory
            )
            self.epilog = f"{self.epilog}\n\nRun '{self.prog} COMMAND --help' for details."
        self._command_action.add_parser(name, help=summary, existing=parser)
        self.commands[name] = parser
        self.summaries[name] = summary

    def selected_by(self, arguments: Sequence[str]) -> CommandParser:
        """Return the parser for the subcommand at the start of ``arguments``, such as ``backup run``."""
        if arguments and arguments[0] in self.commands:
            return self.commands[arguments[0]].selected_by(arguments[1:])
        return self

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse as argparse does. A command with subcommands also accepts ``help [COMMAND]``."""
        arguments = list(sys.argv[1:] if args is None else args)
        if self.commands and not arguments:
            self.print_help(sys.stderr)
            self.exit(USAGE_ERROR, f"\n{self.prog}: missing command; choose from {', '.join(self.summaries)}\n")
        if self.commands and arguments[0] == "help" and "help" not in self.commands:
            arguments = [*arguments[1:], "--help"]
        return super().parse_known_args(arguments, namespace)

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse as argparse does, but report an unknown argument with the usage of the selected subcommand."""
        arguments = list(sys.argv[1:] if args is None else args)
        parsed, unknown = self.parse_known_args(arguments, namespace)
        if unknown:
            command = self.selected_by(arguments)
            command.error(command.describe_unknown(unknown[0]))
        return parsed

    def _get_values(self, action: argparse.Action, arg_strings: list[str]) -> Any:
        if not all(map(str.strip, arg_strings)) and NEVER_EMPTY.intersection(action.option_strings):
            raise argparse.ArgumentError(action, "the value is empty. Pass a value, or omit the option")
        return super()._get_values(action, arg_strings)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is None or value in action.choices:
            return
        if action is self._command_action:
            self.error(self.describe_unknown_command(value))
        name, choices = argparse.ArgumentError(action, "").argument_name, list(map(str, action.choices))
        advice = f"(choose from {', '.join(choices)}){did_you_mean(str(value), choices)}"
        self.error(f'invalid value "{value}" for {name} {advice}')

    def describe_unknown(self, argument: str) -> str:
        """Return the message for an unknown argument. A value after ``=`` is omitted, because it can be a secret."""
        name = argument.partition("=")[0]
        visible = [action for action in self._actions if action.help != argparse.SUPPRESS]
        options = [option[2:] for action in visible for option in action.option_strings if option.startswith("--")]
        return f"unknown argument {name}{did_you_mean(name.lstrip('-'), options, '--') if name[:1] == '-' else ''}"

    def describe_unknown_command(self, name: str) -> str:
        """Return the message for a name that is not one of the subcommands."""
        advice = did_you_mean(name, self.commands) or f"; choose from {', '.join(self.summaries)}"
        return f'"{name}" is not a command{advice}'

    def error(self, message: str) -> NoReturn:
        """Print the usage and the message to standard error, and exit with status 2."""
        self.print_usage(sys.stderr)
        self.exit(USAGE_ERROR, f"{self.prog}: {message}\n")


class _Formatter(argparse.RawDescriptionHelpFormatter):
    """Wraps help text only at spaces, so that a name such as ``--data-dir`` is never split across lines."""

    def _split_lines(self, text: str, width: int) -> list[str]:
        return wrap(text, width).splitlines()


def wrap(paragraph: str, width: int = TEXT_WIDTH) -> str:
    """Return the paragraph wrapped to ``width`` columns. Lines break only at spaces."""
    return textwrap.fill(" ".join(paragraph.split()), width, break_long_words=False, break_on_hyphens=False)


def did_you_mean(word: str, known: Iterable[str], prefix: str = "") -> str:
    """Return "; did you mean X?" for the known name that is most similar to ``word``, or "" if no name is similar.

    ``prefix``, such as "--", is put in front of the suggested name.
    """
    near = get_close_matches(word, list(known), n=1, cutoff=0.6)
    return f"; did you mean {prefix}{near[0]}?" if near else ""
