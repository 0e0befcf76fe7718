"""The ``pyetcd du`` command, which shows what fills a database and what would free it."""

from pyetcd.cli.du.command import build_parser, main

__all__ = ["build_parser", "main"]
