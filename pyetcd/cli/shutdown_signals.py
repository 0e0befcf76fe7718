"""Signal handling for the shutdown of a migration or backup process.

A member that is serving shuts down gracefully. A signal that arrives while a migration restarts its process is not
lost.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable
from types import FrameType

SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def on_shutdown(on_signal: Callable[[], object]) -> None:
    """Call ``on_signal`` for each shutdown signal. SIGHUP from a closed terminal also causes a graceful shutdown.

    Call this function on the main thread, after server/process/signals.py has installed the member's own handler.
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

    Any earlier signal has already been reported to the callback of ``on_shutdown``.
    """
    for number in SHUTDOWN_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL if os.getpid() != 1 else lambda *_: os._exit(0))


def terminate_after_close(close: Callable[[], object]) -> None:
    """Call ``close`` on a background thread, and then terminate this process, even if its member is not serving yet.

    ``close`` must wait until all pending responses have been sent.
    """

    def end() -> None:
        close()
        if os.getpid() == 1:  # The kernel does not apply the default signal action to PID 1.
            os._exit(0)
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=end, name="end", daemon=True).start()
