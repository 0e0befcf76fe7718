"""Turns the signals that end a process into a list that a loop can poll."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager


@contextmanager
def stop_signals() -> Iterator[list[int]]:
    """Yield the list of received signals. A signal that is ignored, as under nohup, stays ignored."""
    received: list[int] = []
    with ExitStack() as stack:
        for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(each) != signal.SIG_IGN:
                stack.callback(signal.signal, each, signal.signal(each, lambda number, _: received.append(number)))
        yield received
