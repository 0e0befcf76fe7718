"""Release a watch or mapping that the program has dropped without closing it."""

import os
import weakref
from collections.abc import Callable
from contextlib import suppress

from .prefix_cache import ignore
from .service_registration import parse_instance
from .transport import Transport


def close_when_dropped(owner: object, transport: Transport, close: Callable[[], object]) -> Callable[[], object]:
    """Call ``close`` when ``owner`` is garbage-collected, except in a forked child process.

    A collection can interrupt a thread that holds any lock, so the finalizer only schedules the call. Return a function
    that cancels this arrangement.
    """
    process, schedule = os.getpid(), transport.scheduler()

    def finalize() -> None:
        if os.getpid() == process:
            with suppress(RuntimeError):  # the event loop is already closed
                schedule(close)

    finalizer = weakref.finalize(owner, finalize)
    finalizer.atexit = False
    return finalizer.detach


def has_user_callbacks(load: object, on_change: object) -> bool:
    """Return whether a mapping calls the program's functions, and must therefore keep running after it is dropped."""
    return on_change is not ignore or load not in (bytes.decode, parse_instance)
