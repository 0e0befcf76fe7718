"""The subcommands of ``pyetcd backup``.

The subcommands combine the backup logic in ``pyetcd.backup`` with the pyetcd server and its storage.
"""

from pyetcd.cli.backup.command import build_parser, main

__all__ = ["build_parser", "main"]
