"""Find in a server's log why it has ended."""

from __future__ import annotations

import json
import re

_FATAL = re.compile(r'^(panic: |fatal error: |\{"level":"(fatal|panic)").*', re.MULTILINE)
LONGEST = 400


def last_words(log: str) -> str:
    """Return the first fatal line, of a JSON line its message and error; the whole log when there is none."""
    if (found := _FATAL.search(log)) is None:
        return log
    try:
        fields = json.loads(found[0])
    except ValueError:
        return found[0][:LONGEST]
    return ": ".join(str(fields[name]) for name in ("msg", "error") if name in fields)[:LONGEST]
