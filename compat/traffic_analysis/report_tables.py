"""Renders the tables of a traffic report, either for a terminal or as HTML."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from html import escape
from typing import NamedTuple

from pyetcd.backup.value_format import format_key
from pyetcd.command_line.console import ForegroundConsole
from pyetcd.conformance.report.page import table
from rich import box
from rich.console import Console
from rich.table import Table
from rich.text import Text

from .cli_options import FORMATS

MAX_KEY_BYTES = 256
UNLIMITED_WIDTH = 10_000


class Section(NamedTuple):
    """A table with a title. Cells are plain text or numbers."""

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[object]]


def display_key(key: bytes) -> str:
    """Return a key as one line of printable text. A long key is shortened."""
    return format_key(key[:MAX_KEY_BYTES]) + ("…" if len(key) > MAX_KEY_BYTES else "")


def console_for(arguments: argparse.Namespace) -> Console:
    """Return the console for the human-readable output.

    The console prints to standard output, or to standard error if a JSON, JUnit or HTML report uses standard output.
    """
    file = sys.stderr if any(getattr(arguments, flag) == "-" for flag in (*FORMATS, "write_baseline")) else sys.stdout
    width = None if file.isatty() else UNLIMITED_WIDTH
    return ForegroundConsole(file=file, width=width, highlight=False, markup=False, emoji=False)


def print_sections(sections: Iterable[Section], console: Console) -> None:
    """Print the sections that have rows."""
    for section in sections:
        if not section.rows:
            continue
        grid = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
        for column, cell in zip(section.columns, section.rows[0], strict=True):
            grid.add_column(column, justify="left" if isinstance(cell, str) else "right", overflow="fold")
        for row in section.rows:
            grid.add_row(*(Text(str(cell)) for cell in row))
        console.print(Text(section.title, style="bold"), grid, "", sep="\n")


def html_parts(paragraphs: Iterable[str], sections: Iterable[Section]) -> list[str]:
    """Return HTML fragments for ``paragraphs``, followed by a heading and a table for each nonempty section."""
    tables = (f"<h2>{escape(each.title)}</h2>{table(each.columns, each.rows)}" for each in sections if each.rows)
    return [*(f"<p>{escape(text)}</p>" for text in paragraphs), *tables]
