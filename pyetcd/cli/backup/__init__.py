"""The subcommands of ``pyetcd backup``. They connect the backup package to the server's storage and runtime."""

from pyetcd.cli.backup.command import build_parser, main

__all__ = ["build_parser", "main"]
