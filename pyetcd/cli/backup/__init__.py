"""The verbs of ``pyetcd backup``, which join the archive with the files and the server of a member."""

from pyetcd.cli.backup.command import main

__all__ = ["main"]
