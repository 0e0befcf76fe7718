"""Errors and log lines for the operator."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import IO

ROUTINE_WARNING = re.compile(rb"\[WARNING\].* Proxy \S+ stopped \(cumulated conns")


class ProxyError(Exception):
    """A failure whose message is meant for the operator."""


def log(text: str) -> None:
    with suppress(OSError):  # A closed terminal or pipe must not turn a finished route into a failure.
        print(text, flush=True)


def copy_haproxy_messages(pipe: IO[bytes]) -> None:
    """Omit the warnings of each hold. HAProxy's own "quiet" would also hide failed members and errors."""
    with pipe:
        for line in pipe:
            if not ROUTINE_WARNING.match(line):
                with suppress(OSError):
                    os.write(2, line)  # A daemon thread must not hold the lock of sys.stderr when Python exits.
