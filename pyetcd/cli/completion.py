"""The ``pyetcd completion`` command, which generates a static completion script with shtab."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.cli.command_table import SUB_COMMANDS
from pyetcd.cli.parser_tree import command_tree, walk_commands
from pyetcd.cli.server_help import flag_groups
from pyetcd.command_line.parser import CommandParser

SHELLS = ("bash", "zsh", "fish")
FILE_FLAG_SUFFIXES = ("-file", "-cert", "-key", "-cacert")


def main(arguments: Sequence[str]) -> int:
    """Print the completion script for the named shell."""
    shell = build_parser().parse_args(arguments).shell
    import shtab

    root = command_tree()
    _add_server_flags(root)
    paths = {"FILE": shtab.FILE, "PATH": shtab.FILE, "ARCHIVE": shtab.FILE, "DIR": shtab.DIRECTORY}
    for parser in (root, *walk_commands(root)):
        for action in parser._actions:
            if action.metavar in paths:
                action.complete = paths[action.metavar]  # type: ignore[attr-defined,index,unused-ignore]
            elif parser is root.commands["help"] and not action.option_strings:
                action.choices = list(SUB_COMMANDS)
    print(shtab.complete(root, shell))
    return 0


def _add_server_flags(parser: CommandParser) -> None:
    for flag in (flag for flags in flag_groups().values() for flag in flags):
        if flag.kind.is_boolean:
            parser.add_argument(f"--{flag.name}", action="store_true", help=flag.help)
        else:
            metavar = (
                "DIR" if flag.name.endswith("-dir") else "FILE" if flag.name.endswith(FILE_FLAG_SUFFIXES) else None
            )
            parser.add_argument(f"--{flag.name}", metavar=metavar, help=flag.help)


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd completion``."""
    parser = CommandParser(
        "pyetcd completion",
        """Print a script that completes commands, options and server flags when you press Tab.

        Save the script in your shell's completion directory, which you may have to create first. Then start a new
        shell. Generate the script again after you upgrade pyetcd.""",
        """
        # Bash, with the bash-completion package
        pyetcd completion bash > ~/.local/share/bash-completion/completions/pyetcd

        # Zsh, with ~/.zfunc in $fpath
        pyetcd completion zsh > ~/.zfunc/_pyetcd

        # fish
        pyetcd completion fish > ~/.config/fish/completions/pyetcd.fish
        """,
    )
    parser.add_argument("shell", choices=SHELLS, help="The shell to generate the script for.")
    return parser
