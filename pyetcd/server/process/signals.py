"""Handles SIGTERM and SIGINT. Once the server is serving, the shutdown is graceful and has a time limit."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import NoReturn

_NAMES = {signal.SIGINT: "interrupt", signal.SIGTERM: "terminated"}


def go_name(number: int) -> str:
    """Return a signal's name as Go prints it in ``received signal; shutting down``."""
    return _NAMES[signal.Signals(number)]


def exit_on_stop_signals() -> None:
    """Let SIGTERM and SIGINT kill the process immediately, as they do during etcd's startup.

    This behavior lasts until on_stop_signals() is called.

    A graceful shutdown would have to wait for the end of startup, which can take minutes. Killing the process loses no
    data, because the files on disk are consistent at all times.
    """
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:  # otherwise the parent has set it to be ignored
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    if os.getpid() == 1:  # the kernel does not apply default signal actions to PID 1
        for number in _NAMES:
            signal.signal(number, lambda *_: os._exit(2))


def on_stop_signals(stop: Callable[[int], object]) -> None:
    """Call ``stop(number)`` on the first SIGTERM or SIGINT. As in etcd, further signals are ignored.

    The handler can run between any two instructions of the main thread, so ``stop`` should only wake the event loop
    (``call_soon_threadsafe``).
    """
    seen = False

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal seen
        if not seen:
            seen = True
            stop(number)

    for number in _NAMES:
        signal.signal(number, handle)


def exit_after(seconds: float, status: Callable[[], int], on_timeout: Callable[[], object]) -> None:
    """After ``seconds``, call ``on_timeout`` and exit the process, even if a thread or the disk hangs.

    This function returns immediately. When the time is up, ``status()`` provides the exit status.
    """

    def end() -> None:
        try:
            on_timeout()
        finally:
            exit_process(status())

    timer = threading.Timer(seconds, end)
    timer.daemon = True
    timer.start()


def exit_process(status: int) -> NoReturn:
    """Exit immediately from any thread, without waiting for other threads.

    If ``status`` is negative, the process kills itself with the signal number ``-status``.
    """
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):
            stream.flush()
    if status < 0:
        exit_by_signal(-status)
    os._exit(status)


def exit_by_signal(number: int) -> NoReturn:
    """Kill this process with the signal that requested the shutdown.

    If this process is PID 1, as in a container, it cannot be killed in that way, and exits with status 0 instead.
    """
    try:
        if os.getpid() != 1:
            _restore_default_handler(number)
            os.kill(os.getpid(), number)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [number])
    finally:
        os._exit(0)  # reached only if the signal is not delivered immediately


def _restore_default_handler(number: int) -> None:
    try:
        signal.signal(number, signal.SIG_DFL)
    except ValueError:  # signal.signal() works only on the main thread, which may be blocked on the disk
        import ctypes

        ctypes.pythonapi.PyOS_setsig(number, None)
