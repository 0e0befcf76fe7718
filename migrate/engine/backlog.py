"""Hold the transactions that a remote origin has sent until the destination has them."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from threading import Condition

from .origin import BATCH, BATCH_BYTES, IDLE_SECONDS

MEMORY_BYTES = 32 << 20
FILE_BYTES = 8 << 30
SCHEMA = """
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS transactions (revision INTEGER PRIMARY KEY, body BLOB);
"""


class Backlog:
    """A thread-safe queue of encoded transactions, which is complete after ``start`` and up to ``last``.

    A backlog in a file survives a restart, so the origin may compact revisions that the destination still needs. The
    first row only marks ``start``.
    """

    def __init__(self, path: Path | None) -> None:
        if path is not None:
            path.touch(0o600)
        self._limit = MEMORY_BYTES if path is None else FILE_BYTES
        self._has_file = path is not None
        self._changed = Condition()
        self._database = sqlite3.connect(path or ":memory:", check_same_thread=False)
        self._database.executescript(SCHEMA)
        query = "SELECT min(revision), max(revision), total(length(body)) FROM transactions"
        start, last, size = self._database.execute(query).fetchone()
        self.start: int = start or 0
        self.last: int = last or 0
        self._bytes = int(size)

    def add(self, rows: Sequence[tuple[int, bytes]]) -> bool:
        """Append the new ones among (revision, body) pairs. If the backlog is full, wait briefly and return False."""
        with self._changed:
            if not self._changed.wait_for(lambda: self._bytes < self._limit, IDLE_SECONDS):
                return False
            if new := [row for row in rows if row[0] > self.last]:
                with self._database:
                    self._database.executemany("INSERT INTO transactions VALUES (?, ?)", new)
                self.last = new[-1][0]
                self._bytes += sum(len(body) for _, body in new)
                self._changed.notify_all()
            return True

    def read(self, after: int) -> list[bytes]:
        """Return the next bodies after a revision. If there are none, wait briefly."""
        bodies, size = [], 0
        with self._changed:
            self._changed.wait_for(lambda: self.last > after, IDLE_SECONDS)
            query = "SELECT body FROM transactions WHERE revision > ? ORDER BY revision LIMIT ?"
            with closing(self._database.execute(query, (after, BATCH))) as rows:
                for (body,) in rows:
                    bodies.append(body)
                    if (size := size + len(body)) > BATCH_BYTES:
                        break
        return bodies

    @property
    def file_usage(self) -> float:
        return self._bytes / self._limit if self._has_file else 0.0

    def covers(self, revision: int) -> bool:
        return self.start <= revision <= self.last

    def restart_at(self, revision: int) -> None:
        """Discard the transactions up to ``revision``, or all of them if they do not continue from that revision."""
        with self._changed:
            if revision == self.start:
                return
            end, last = (revision, self.last) if self.covers(revision) else (self.last, revision)
            with self._database as database:
                query = "SELECT total(length(body)) FROM transactions WHERE revision <= ?"
                (freed,) = database.execute(query, (end,)).fetchone()
                database.execute("DELETE FROM transactions WHERE revision <= ?", (end,))
                database.execute("INSERT INTO transactions VALUES (?, x'')", (revision,))
            self.start, self.last, self._bytes = revision, last, self._bytes - int(freed)
            self._changed.notify_all()

    def close(self) -> None:
        with self._changed:
            self._database.close()
