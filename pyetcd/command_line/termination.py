"""Lets a command clean up when it is terminated."""

from __future__ import annotations

import signal
import sys


def exit_on_termination() -> None:
    """Raise SystemExit at SIGTERM and SIGHUP, so that cleanup code runs and removes partially written files.

    The exit status is 128 plus the signal number, as a shell reports for a process that a signal has killed.
    """
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, lambda received, _: sys.exit(128 + received))
