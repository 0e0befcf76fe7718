"""Signal handling for the shutdown of a migration or backup process.

If the process runs a member that is serving clients, a shutdown signal stops that member gracefully. A migration
process sometimes restarts itself. A shutdown signal that arrives during such a restart still stops the process.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable
from types import FrameType

SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def on_shutdown(on_signal: Callable[[], object]) -> None:
    """Install a signal handler that calls ``on_signal`` and then shuts down the running member gracefully.

    The handler receives SIGTERM, SIGINT and SIGHUP. A process gets SIGHUP when its terminal closes. A signal that the
    process ignores, as under nohup, stays ignored.

    Call this function on the main thread, after server/process/signals.py has installed the member's own SIGTERM
    handler. The new handler calls the member's handler to perform the shutdown.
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

    This function replaces the handlers that ``on_shutdown`` installed. A signal that arrived before this call is not
    lost, because it has already been reported to the ``on_signal`` callback of ``on_shutdown``.
    """
    for number in SHUTDOWN_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL if os.getpid() != 1 else lambda *_: os._exit(0))


def terminate_after_close(close: Callable[[], object]) -> None:
    """Call the function ``close`` on a background thread, and then terminate this process.

    ``pyetcd migrate stop`` uses this function during the initial copy, when there is no member to shut down yet.
    ``close`` must not return until the process has sent all its pending responses.
    """

    def end() -> None:
        close()
        if os.getpid() == 1:  # The kernel does not apply the default signal action to PID 1.
            os._exit(0)
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=end, name="end", daemon=True).start()
