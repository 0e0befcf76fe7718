"""Release a watch that the program has dropped without closing it."""

import os
import weakref
from collections.abc import Callable
from contextlib import suppress


def close_when_dropped(owner: object, close: Callable[[], object]) -> None:
    """Call ``close`` when ``owner`` is garbage-collected, except in a forked child process."""
    process = os.getpid()

    def finalize() -> None:
        if os.getpid() == process:
            with suppress(RuntimeError):  # the event loop is already closed
                close()

    weakref.finalize(owner, finalize).atexit = False
