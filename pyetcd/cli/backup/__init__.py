"""The verbs of ``pyetcd backup``, which join the archive with the files and the server of a member."""

from pyetcd.cli.backup.command import build_parser, main

__all__ = ["build_parser", "main"]
