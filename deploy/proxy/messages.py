"""Errors and log lines for the operator."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import IO

ROUTINE_WARNING = re.compile(rb"\[WARNING\].* Proxy \S+ stopped \(cumulated conns")
STARTUP_NOTICE = re.compile(rb"(?:\[NOTICE\].*? : |.*(?=HAProxy was started as))(.*)")


class ProxyError(Exception):
    """A failure whose message is meant for the operator."""


def log(text: str) -> None:
    with suppress(OSError):  # A closed terminal or pipe must not turn a finished route into a failure.
        print(text, flush=True)


def copy_haproxy_messages(pipe: IO[bytes], shown: set[bytes]) -> None:
    """Omit what every switch would repeat. HAProxy's own "quiet" would also hide failed members and errors."""
    with pipe:
        for line in pipe:
            notice = STARTUP_NOTICE.match(line)
            if ROUTINE_WARNING.match(line) or (notice and notice[1] in shown):
                continue
            if notice:
                shown.add(notice[1])
            with suppress(OSError):
                os.write(2, line)  # A daemon thread must not hold the lock of sys.stderr when Python exits.
