"""Extract the error messages from the API server's log, without the details that vary between runs."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

ERROR = re.compile(r"^E\d{4} [\d:.]+\s+\d+ (\S+?):\d+\] (.*)$")
"""klog's header: severity, date, time, thread, file and line."""

UNRELATED_ERRORS = (
    # A new API server requests its own lease and configuration while it is still creating their namespace. With etcd,
    # about half of all starts log this.
    'err="namespaces \\"kube-system\\" not found"',
    # The API server's request to itself times out on a busy machine.
    "net/http: TLS handshake timeout",
    # The API server fetches its own schema every five seconds, even after a shutdown has closed its port.
    '/openapi/v3\\": dial tcp',
)
"""Fragments of messages that appear intermittently, regardless of the store."""

VOLATILE = (
    (re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"), "UUID"),
    (re.compile(r"0x[0-9a-f]+"), "POINTER"),
    (re.compile(r"(?:127\.0\.0\.1|\[::1\]):\d+"), "ADDRESS"),
    (re.compile(r"\d+(?:\.\d+)?(?:µs|ms|s|m|h)\b"), "TIME"),
    (re.compile(r"\d+"), "N"),
)


def distinct_errors(lines: Iterable[str]) -> set[str]:
    """Return the distinct errors in the API server's log, each as the name of a Go source file and a message."""
    found = set()
    for line in lines:
        matched = ERROR.match(line.rstrip("\n"))
        if matched and not any(fragment in line for fragment in UNRELATED_ERRORS):
            text = matched[2]
            for pattern, by in VOLATILE:
                text = pattern.sub(by, text)
            found.add(f"{matched[1]} {text}")
    return found


class ErrorLogReader:
    """Reads the part of a log that was added since the last read."""

    def __init__(self, log: Path) -> None:
        self._log, self._offset = log, 0

    def read_new_errors(self) -> list[str]:
        with self._log.open(errors="replace") as file:
            file.seek(self._offset)
            text = file.read()
            self._offset = file.tell()
        return sorted(distinct_errors(text.splitlines()))
