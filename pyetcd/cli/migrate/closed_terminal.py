"""Keep the log of a move, a mirror or an export after its terminal has closed."""

from __future__ import annotations

import os
import select
import threading
from contextlib import suppress
from pathlib import Path

LOG_FILE = "log.jsonl"
STDOUT, STDERR = 1, 2


def open_log(path: Path) -> int:
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)


def redirect_after_hangup(state_dir: Path) -> None:
    """Send standard error to the log file, and discard standard output, once their terminal or pipe has closed.

    SIGHUP cannot trigger this, because a background job gets no signal when its shell exits normally.
    """
    replacements = {STDOUT: Path(os.devnull), STDERR: state_dir / LOG_FILE}
    threading.Thread(target=_redirect, args=(replacements,), name="terminal", daemon=True).start()


def _redirect(replacements: dict[int, Path]) -> None:
    poller = select.poll()
    for descriptor in replacements:
        poller.register(descriptor, 0)  # A hangup and an error are always reported.
    while replacements:
        for descriptor, event in poller.poll():
            poller.unregister(descriptor)
            path = replacements.pop(descriptor)
            if event & (select.POLLHUP | select.POLLERR):
                with suppress(OSError):  # The migration also works without a log.
                    os.dup2(opened := open_log(path), descriptor)
                    os.close(opened)
