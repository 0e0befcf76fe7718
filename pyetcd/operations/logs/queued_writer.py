"""Writes log lines on a thread, so that a full pipe or a stalled disk cannot block the event loop."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable

MAX_QUEUED_BYTES = 4 << 20
FLUSH_SECONDS = 1.0
_LAST_LINES = 8
_BATCH_BYTES = 4096  # A pipe does not interleave writes of this size with those of other processes.


class QueuedWriter:
    """A bounded queue in front of one log destination. Any thread may add lines.

    A full queue drops its oldest lines, so a fatal error always finds room.

    Args:
        write: A function that writes to the destination. It may block, but must not raise an exception.
        notice: A function that returns the line that reports a number of dropped lines.
        joins_lines: Whether ``write`` accepts several lines at once.
    """

    def __init__(self, write: Callable[[bytes], object], notice: Callable[[int], bytes], *, joins_lines: bool) -> None:
        self._write = write
        self._notice = notice
        self._batch_bytes = _BATCH_BYTES if joins_lines else 0
        self._changed = threading.Condition()  # reentrant, because a finalizer can log at any time
        self._lines: deque[bytes] = deque()
        self._size = self._dropped = 0
        self._is_writing = self._is_closing = False
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def write(self, line: bytes) -> None:
        with self._changed:
            self._lines.append(line)
            self._size += len(line)
            while self._size > MAX_QUEUED_BYTES:
                self._drop_oldest()
            self._changed.notify_all()

    def flush(self) -> bool:
        """Wait a limited time for the queue to empty, and return whether it did.

        A slow reader gets only the last lines, because those explain why the process exits.
        """
        with self._changed:
            if not self._changed.wait_for(self._is_idle, FLUSH_SECONDS):
                while len(self._lines) > _LAST_LINES:
                    self._drop_oldest()
            return self._changed.wait_for(self._is_idle, FLUSH_SECONDS)

    def close(self) -> bool:
        """Flush the queue and end the thread. Return False if the thread is still using the destination."""
        is_flushed = self.flush()
        with self._changed:
            self._is_closing = True
            self._changed.notify_all()
        if is_flushed:
            self._thread.join(FLUSH_SECONDS)
        return not self._thread.is_alive()

    def _is_idle(self) -> bool:
        return not (self._lines or self._is_writing)

    def _drop_oldest(self) -> None:
        self._size -= len(self._lines.popleft())
        self._dropped += 1

    def _run(self) -> None:
        while data := self._take():
            self._write(data)

    def _take(self) -> bytes:
        with self._changed:
            self._is_writing = False
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._lines or self._is_closing)
            if not self._lines:
                return b""
            self._is_writing = True
            data = self._lines.popleft()
            while self._lines and len(data) + len(self._lines[0]) <= self._batch_bytes:
                data += self._lines.popleft()
            self._size -= len(data)
            dropped, self._dropped = self._dropped, 0
        if dropped:
            self._write(self._notice(dropped))
        return data
