"""Writes a rotating log file on a background thread.

If the disk is slow or full, lines are dropped so that the caller is never delayed.
"""

from __future__ import annotations

import os
import sys
import threading
from collections import deque
from typing import Final

from pyetcd.errors import sentence
from pyetcd.operations.logs.rotation import RotatingFile, Rotation

BATCH_BYTES: Final = 64 << 10
MAX_QUEUED_BYTES: Final = 16 << 20
TOO_SLOW: Final = "the disk is too slow"
NOT_READ: Final = "the reader of the pipe or socket is absent or too slow"


class BackgroundFile:
    """A log file that accepts ASCII lines from a single thread and writes them in batches on a background thread.

    Call ``start`` before adding lines, and call ``close`` at the end. The file is rotated before it exceeds
    ``max_bytes``, unless that limit is 0.

    Attributes:
        suspend_reason: The reason why logging is suspended, or "" to log normally. The caller sets this attribute.
            While logging is suspended, lines are dropped.
    """

    def __init__(self, path: str, max_bytes: int, max_backups: int) -> None:
        self.suspend_reason = ""
        self._path = path
        self._backlog_reason = NOT_READ if os.path.exists(path) and not os.path.isfile(path) else TOO_SLOW
        self._max_bytes = max_bytes or sys.maxsize
        self._max_backups = max_backups
        self._batch_bytes = min(BATCH_BYTES, self._max_bytes)
        self._file: RotatingFile | None = None
        self._lines: list[str] = []
        self._size = 0
        self._changed = threading.Condition()  # protects the following attributes
        self._queue: deque[bytes] = deque()  # A batch stays in the queue until it is written.
        self._queued_bytes = self._dropped = 0
        self._reason = ""
        self._is_closing = False
        self._thread = threading.Thread(target=self._run, name="access log", daemon=True)

    def open(self) -> RotatingFile:
        """Open the file if it is not open yet. Raises OSError if the file cannot be created or opened for writing."""
        if self._file is None:
            # Rotation renames the path, which must not happen to a pipe, a device or a link such as /dev/stdout.
            is_special = os.path.islink(self._path) or (os.path.exists(self._path) and not os.path.isfile(self._path))
            limit = sys.maxsize if is_special else self._max_bytes
            self._file = RotatingFile(self._path, Rotation(maxbackups=self._max_backups), limit)
        return self._file

    def start(self) -> None:
        self._thread.start()

    def add(self, line: str) -> None:
        """Add a line to the current batch. ``line`` must end with a newline character."""
        if self._size + len(line) > self._batch_bytes:
            self.flush()
        self._lines.append(line)
        self._size += len(line)

    def flush(self) -> None:
        """Pass the lines added since the last flush to the background thread, which writes them to the file.

        The caller should call this method a few times per second.
        """
        if not self._lines:
            return
        batch, self._lines, self._size = "".join(self._lines).encode(), [], 0
        with self._changed:
            if self.suspend_reason or self._queued_bytes > MAX_QUEUED_BYTES:
                self._drop(batch, self.suspend_reason or self._backlog_reason)
            else:
                self._queue.append(batch)
                self._queued_bytes += len(batch)
                self._changed.notify()

    def dropped(self) -> tuple[int, str]:
        """Return the total number of dropped lines, and the reason why lines were most recently dropped."""
        with self._changed:
            return self._dropped, self._reason

    def close(self, timeout: float) -> None:
        """Wait up to ``timeout`` seconds for the queued lines to be written.

        Any lines that are still queued after the timeout are counted as dropped.
        """
        self.flush()
        with self._changed:
            self._is_closing = True
            self._changed.notify()
        self._thread.join(timeout)
        with self._changed:
            for batch in self._queue:
                self._drop(batch, self._backlog_reason)

    def _drop(self, batch: bytes, reason: str) -> None:
        self._dropped += batch.count(b"\n")
        self._reason = reason

    def _run(self) -> None:
        while batch := self._next_batch():
            try:
                file = self.open()
                file.follow_external_rotation()
                file.append(batch)
            except OSError as error:
                with self._changed:
                    self._drop(batch, sentence(error))
            with self._changed:
                self._queued_bytes -= len(self._queue.popleft())
        if self._file is not None:
            self._file.close()

    def _next_batch(self) -> bytes:
        with self._changed:
            self._changed.wait_for(lambda: self._queue or self._is_closing)
            return self._queue[0] if self._queue else b""
