"""Handles the signals that shut down a migration or backup process.

The functions in this module stop a running member gracefully. They also ensure that no shutdown signal is lost while a
migration process restarts itself.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable
from types import FrameType

SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def on_shutdown(on_signal: Callable[[], object]) -> None:
    """Install a handler for SIGTERM, SIGINT and SIGHUP that shuts down the running member gracefully.

    The handler calls ``on_signal()`` before the shutdown begins.

    A signal that the process ignores, such as SIGHUP under nohup, stays ignored.

    The caller must run on the main thread. The member must already have installed its SIGTERM handler
    (server/process/signals.py), because that handler performs the shutdown.
    """
    graceful_handler = signal.getsignal(signal.SIGTERM)

    def end(number: int, frame: FrameType | None) -> None:
        on_signal()
        if callable(graceful_handler):
            graceful_handler(signal.SIGTERM if number == signal.SIGHUP else number, frame)

    for number in SHUTDOWN_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:  # An ignored signal stays ignored, as under nohup.
            signal.signal(number, end)


def exit_on_next_signal() -> None:
    """Make the next shutdown signal terminate the process immediately.

    This function replaces the handlers that ``on_shutdown`` installed. An earlier signal is not lost, because those
    handlers have already called their ``on_signal`` callback for it.
    """
    for number in SHUTDOWN_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL if os.getpid() != 1 else lambda *_: os._exit(0))


def terminate_after_close(close: Callable[[], object]) -> None:
    """On a background thread, call ``close()`` and then terminate this process.

    The caller's ``close`` function must block until the process has sent all its pending responses. ``pyetcd migrate
    stop`` ends the process this way during the initial copy, when there is no member to shut down yet.
    """

    def end() -> None:
        close()
        if os.getpid() == 1:  # The kernel does not apply the default signal action to PID 1.
            os._exit(0)
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=end, name="end", daemon=True).start()
