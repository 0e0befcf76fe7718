"""``status --watch``: the status as it changes, redrawn on a terminal, a line for each change elsewhere."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable
from typing import Any, Protocol

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.table import Table
from rich.text import Text

from .formatting import duration

SECONDS = 0.5  # between two looks
Look = Callable[[], dict[str, Any]]


class Rows(Protocol):
    """The rows in which a status is shown.

    drawn    all of it, for a terminal
    essence  what a new line is worth: no figure that is another one every time
    line     the same as ``drawn`` in one line
    """

    def drawn(self, status: dict[str, Any]) -> RenderableType: ...

    def essence(self, status: dict[str, Any]) -> tuple[Any, ...]: ...

    def line(self, status: dict[str, Any]) -> str: ...


def watch(look: Look, rows: Rows, as_json: bool) -> None:
    """Show the status again and again until Ctrl-C."""
    try:
        if sys.stdout.isatty() and not as_json:
            _redraw(look, rows)
        else:
            _print_changes(look, rows, as_json)
    except KeyboardInterrupt:
        pass


def _redraw(look: Look, rows: Rows) -> None:
    with Live(console=Console(), auto_refresh=False) as live:
        while True:
            shown = Group(rows.drawn(look()), Text("Ctrl-C ends the view, not what it shows", style="dim"))
            live.update(shown, refresh=True)
            time.sleep(SECONDS)


def _print_changes(look: Look, rows: Rows, as_json: bool) -> None:
    last = None
    while True:
        status = look()
        if (now := rows.essence(status)) != last:
            last = now
            text = json.dumps(status) if as_json else f"{time.strftime('%H:%M:%S')} {rows.line(status)}"
            print(text, flush=True)
        time.sleep(SECONDS)


# -- what every view has ----------------------------------------------------------------------------------------------


def state(status: dict[str, Any]) -> str:
    """Return the state to show, which is ``not running`` where the status comes from the journal alone."""
    return "not running" if status.get("running") is False else str(status["state"])


def standing(status: dict[str, Any]) -> list[str]:
    """Return a line for each thing that stands still, with the reason."""
    return [f"stands still: {each['what']}: {each['why']}" for each in status.get("stands_still", ())]


def grid() -> Table:
    """Rows of a name and what is said of it."""
    rows = Table.grid(padding=(0, 2))
    rows.add_column(style="dim")
    rows.add_column(overflow="fold")
    return rows


def add_standing(rows: Table, status: dict[str, Any]) -> None:
    for each in status.get("stands_still", ()):
        since = duration(time.time() - each["since"])
        rows.add_row("stands still", Text(f"{each['what']}, for {since}: {each['why']}", style="bold red"))
