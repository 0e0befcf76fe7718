"""Search a server's log for the reason why the server exited."""

from __future__ import annotations

import json
import re

_FATAL = re.compile(r'^(panic: |fatal error: |\{"level":"(fatal|panic)").*', re.MULTILINE)
MAX_LENGTH = 400


def extract_exit_reason(log: str) -> str:
    """Return the first log line that reports a fatal error, or the entire log if there is no such line.

    If the line is in JSON format, return only its message and its error.
    """
    if (found := _FATAL.search(log)) is None:
        return log
    try:
        fields = json.loads(found[0])
    except ValueError:
        return found[0][:MAX_LENGTH]
    return ": ".join(str(fields[name]) for name in ("msg", "error") if name in fields)[:MAX_LENGTH]
