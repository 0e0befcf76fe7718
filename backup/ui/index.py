"""An index of every change to every key, without values, so that any point in time can be queried without a restore.

The index numbers revisions consecutively as steps, even across gaps and across restores that reuse revision numbers.
The state of a key at a step is the result of its last change up to that step.

SQLite stores the index in an unnamed temporary file, which is deleted when the process exits. The index uses about 100
bytes of disk space per change, and CACHE_KIB of memory.
"""

from __future__ import annotations

import sqlite3
import time
import zlib
from collections.abc import Iterable, Sequence
from threading import Lock
from typing import Any, NamedTuple

from ..errors import BackupError

CACHE_KIB = 64 << 10
QUERY_SECONDS = 5.0
INSTRUCTIONS = 100_000
"""The number of SQLite instructions between checks of the query timeout."""
DELETED = -1
"""The size that marks a deleted key."""
UNNAMED = ""  # an empty name makes SQLite use a temporary file

TABLES = """
CREATE TABLE keys (id INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE);
CREATE TABLE steps (step INTEGER PRIMARY KEY, history INTEGER, revision INTEGER, moment INTEGER, is_dated INTEGER);
CREATE INDEX steps_by_moment ON steps (moment);
CREATE TABLE changes (
  key INTEGER, step INTEGER, revision INTEGER, size INTEGER, checksum INTEGER, PRIMARY KEY (key, step)
) WITHOUT ROWID;
CREATE INDEX changes_by_step ON changes (step);
"""
ADD_CHANGE = "INSERT OR REPLACE INTO changes SELECT id, ?, ?, ?, ? FROM keys WHERE key = ?"
DROP_UNCHANGED = """
DELETE FROM changes AS now WHERE step = ? AND (revision, size, checksum) = (
  SELECT revision, size, checksum FROM changes WHERE key = now.key AND step < now.step ORDER BY step DESC LIMIT 1
)
"""
ADD_DELETED = """
INSERT INTO changes SELECT key, :step, :revision, -1, 0 FROM changes AS last
WHERE size >= 0 AND step = (SELECT max(step) FROM changes WHERE key = last.key)
  AND NOT EXISTS (SELECT 1 FROM present WHERE key = last.key)
"""


class Step(NamedTuple):
    """One revision in the index. Steps are numbered consecutively, even if a restore has reused revision numbers.

    ``moment`` is its arrival, as Unix time in milliseconds. If ``is_dated`` is false, the arrival is unknown, and
    ``moment`` is the next known time, or 0 for a revision from before the archive began.
    """

    number: int
    history: int
    revision: int
    moment: int
    is_dated: bool = True


class Change(NamedTuple):
    """The state of a key after a change. ``value`` is None for a deletion."""

    key: bytes
    revision: int
    value: bytes | None


class Index:
    """An SQLite index of all archived revisions (steps) and the keys that each revision changed.

    One thread writes, and any thread may query.
    """

    def __init__(self) -> None:
        self._lock = Lock()
        self._rows = sqlite3.connect(UNNAMED, check_same_thread=False, isolation_level=None)
        self._rows.executescript(f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -{CACHE_KIB}; {TABLES}")
        self._deadline = 0.0
        self._rows.set_progress_handler(self._is_past_deadline, INSTRUCTIONS)
        self.last = Step(0, 0, 0, 0)

    def close(self) -> None:
        with self._lock:
            self._rows.close()

    # -- writing -----------------------------------------------------------------------------------------------------

    def add(self, revisions: Iterable[tuple[Step, Sequence[Change]]]) -> None:
        """Append revisions to the index, and give each revision the next step number."""
        steps, changes = [], []
        number = self.last.number
        for step, changed in revisions:
            number += 1
            steps.append(step._replace(number=number))
            changes += [_row(number, change) for change in changed]
        if steps:
            with self._lock:
                self._insert(steps, changes)
            self.last = steps[-1]

    def add_state(self, step: Step, changes: Iterable[Change], slice_length: int = 10_000) -> None:
        """Append a revision at which exactly these keys exist. Any other known key is recorded as deleted.

        If a key appears more than once, its last change applies.
        """
        number = self.last.number + 1
        rows: list[tuple[Any, ...]] = []
        for change in changes:
            rows.append(_row(number, change))
            if len(rows) == slice_length:
                self._insert_locked(rows)
                rows = []
        self._insert_locked(rows)
        if self.last.number:
            self._keep_only_differences(number, step.revision)
        with self._lock:
            self._insert([step._replace(number=number)], [])
        self.last = step._replace(number=number)

    def _insert_locked(self, changes: list[tuple[Any, ...]]) -> None:
        with self._lock:
            self._insert([], changes)

    def _insert(self, steps: list[Step], changes: list[tuple[Any, ...]]) -> None:
        self._deadline = 0.0
        self._rows.execute("BEGIN")
        self._rows.executemany("INSERT OR IGNORE INTO keys (key) VALUES (?)", (each[-1:] for each in changes))
        self._rows.executemany(ADD_CHANGE, changes)
        self._rows.executemany("INSERT OR REPLACE INTO steps VALUES (?, ?, ?, ?, ?)", steps)
        self._rows.execute("COMMIT")

    def _keep_only_differences(self, number: int, revision: int) -> None:
        with self._lock:
            self._deadline = 0.0
            self._rows.execute("CREATE TEMP TABLE present (key INTEGER PRIMARY KEY)")
            self._rows.execute("INSERT INTO present SELECT key FROM changes WHERE step = ?", (number,))
            self._rows.execute(DROP_UNCHANGED, (number,))
            self._rows.execute(ADD_DELETED, {"step": number, "revision": revision})
            self._rows.execute("DROP TABLE present")

    # -- queries -----------------------------------------------------------------------------------------------------

    def query(self, query: str, params: dict[str, Any]) -> list[Any]:
        """Return all rows of a query. Raises BackupError if the query times out."""
        with self._lock:
            self._deadline = time.monotonic() + QUERY_SECONDS
            try:
                return self._rows.execute(query, params).fetchall()
            except sqlite3.OperationalError as problem:
                if "interrupted" not in str(problem):
                    raise
                raise BackupError(
                    "the query timed out because it covers too many keys. Select a key prefix first"
                ) from None

    def _is_past_deadline(self) -> bool:
        return bool(self._deadline) and time.monotonic() > self._deadline

    def step_at(self, timestamp: int) -> Step:
        """Return the last indexed revision at or before ``timestamp``, or the first revision if there is none."""
        found = self.query(
            "SELECT * FROM steps WHERE moment <= :at ORDER BY moment DESC, step DESC LIMIT 1", {"at": timestamp}
        )
        return Step(*found[0]) if found else self.step(1)

    def step(self, number: int) -> Step:
        """Return the indexed revision with this step number, or the nearest revision.

        Raises BackupError if the index is empty.
        """
        nearest = max(1, min(number, self.last.number))
        found = self.query("SELECT * FROM steps WHERE step = :step", {"step": nearest})
        if not found:
            raise BackupError("the archive has not been indexed yet. Try again in a few seconds")
        return Step(*found[0])


def _row(step: int, change: Change) -> tuple[Any, ...]:
    size, checksum = (DELETED, 0) if change.value is None else (len(change.value), zlib.crc32(change.value))
    return step, change.revision, size, checksum, change.key
