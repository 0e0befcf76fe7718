"""A progress bar. The bar is drawn on standard error, and only if standard error is a terminal."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from ..errors import MigrateError
from ..formatting import format_copy

if TYPE_CHECKING:
    from rich.progress import Progress

SECONDS = 0.2
ProgressSource = Callable[[], tuple[str, int, int]]
"""A function that returns (text, done, total). A total of 0 means that it is unknown."""


@contextmanager
def show_progress(poll: ProgressSource) -> Iterator[None]:
    """Show a progress bar during the ``with`` block. The function ``poll`` returns the current progress."""
    if not sys.stderr.isatty():
        yield
        return
    # These imports are lazy, because the migrating member has no terminal.
    from pyetcd.command_line.console import ForegroundConsole
    from rich.progress import BarColumn, Progress, TextColumn

    console = ForegroundConsole(stderr=True, soft_wrap=True)  # Line breaks would break the printed commands.
    progress = Progress(BarColumn(), TextColumn("{task.description}"), console=console, transient=True)
    finished = threading.Event()
    drawer = threading.Thread(target=_draw, args=(progress, poll, finished), name="progress bar", daemon=True)
    drawer.start()
    try:
        yield
    finally:
        finished.set()
        drawer.join()


def _draw(progress: Progress, poll: ProgressSource, finished: threading.Event) -> None:
    with progress:
        task = progress.add_task("", total=None)
        while not finished.wait(SECONDS):
            with suppress(MigrateError):  # the process may be about to exit
                text, done, total = poll()
                progress.update(task, description=text, completed=done, total=total or None)
        # After the terminal has closed, the bar's final line break would go to the JSON log.
        progress.console.quiet = not progress.console.file.isatty()


def copy_progress(copy: dict[str, Any]) -> tuple[str, int, int]:
    """Return the label, the completed amount and the total amount for the progress bar of a copy.

    ``copy`` is the result of ``Progress.as_dict``.
    """
    return f"{copy['what']} {format_copy(copy)}" if copy["what"] else "", copy["done"], copy["total"]


def verify_progress(status: dict[str, Any]) -> tuple[str, int, int]:
    """Return ``(label, keys compared, total keys)`` for the progress bar of a data verification."""
    verify = status.get("verify", {})
    compared, total = verify.get("compared", 0), verify.get("total", 0)
    return f"{compared:,} of {total:,} keys compared", compared, total
