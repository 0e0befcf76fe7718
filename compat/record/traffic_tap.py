"""Send a copy of the proxy's traffic to the recorder process, without ever blocking the proxy."""

from __future__ import annotations

import json
import struct
import threading
from collections import deque
from contextlib import suppress
from time import monotonic
from typing import IO, Final

from .console_output import print_message

EVENT: Final = struct.Struct("<BQdI")
"""The kind, the connection's number, the time, and the size of the data that follows."""
CONNECTED, FROM_CLIENT, FROM_MEMBER, DISCONNECTED, STOPPED = range(5)
MAX_BACKLOG_BYTES: Final = 256 << 20
EVENT_OVERHEAD: Final = 64  # the memory that a queued event needs in addition to its data
BATCH_BYTES: Final = 1 << 18
PAUSE_SECONDS: Final = 0.02


class Tap:
    """A bounded queue of traffic events, which a background thread writes to the recorder process through ``pipe``.

    An event reports a new connection, forwarded bytes or a closed connection. If the recorder falls too far behind, the
    recording ends. All methods except ``discard`` must be called from the same thread.
    """

    def __init__(self, pipe: IO[bytes], max_backlog: int = MAX_BACKLOG_BYTES) -> None:
        self._pipe = pipe
        self._max_backlog = max_backlog
        self._events: deque[bytes] = deque()
        self._added = self._removed = 0  # Each counter is changed by only one thread.
        self._is_open = True
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="tap", daemon=True)
        self._thread.start()

    def copy(self, kind: int, connection: int, time: float, data: bytes = b"") -> None:
        """Queue a traffic event for the recorder process, unless the recording has ended.

        ``kind`` says what happened on the connection. For example, FROM_CLIENT means that the client sent ``data``.
        """
        if not self._is_open:
            return
        self._events.append(EVENT.pack(kind, connection, time, len(data)) + data)
        self._added += EVENT.size + len(data) + EVENT_OVERHEAD
        if self._added - self._removed > self._max_backlog:
            reason = "the decoder was too slow for the traffic"
            print_message(f"recording stopped early, because {reason}. The proxy continues to forward traffic")
            self.stop(reason, complete=False)

    def stop(self, reason: str, *, complete: bool = True) -> None:
        """Tell the recorder process to end the recording once it has read the events that are already queued."""
        if self._is_open:
            self._is_open = False
            data = json.dumps([reason, complete]).encode()
            self._events.append(EVENT.pack(STOPPED, 0, monotonic(), len(data)) + data)
            self._closed.set()

    def discard(self) -> None:
        """Drop the queued events and stop the background thread. Call this after the recorder process has exited."""
        self._is_open = False
        self._closed.set()
        self._thread.join()

    def _run(self) -> None:
        with suppress(OSError), self._pipe:  # The pipe breaks if the recorder exits.
            while not self._closed.wait(PAUSE_SECONDS):
                self._write_queued()
            self._write_queued()
        self._is_open = False
        self._events.clear()

    def _write_queued(self) -> None:
        while self._events:
            batch, size = [], 0
            while self._events and size < BATCH_BYTES:
                batch.append(self._events.popleft())
                size += len(batch[-1])
            self._pipe.write(b"".join(batch))
            self._pipe.flush()
            self._removed += size + EVENT_OVERHEAD * len(batch)
