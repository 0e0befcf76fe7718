"""The backend reads of one scan of the history (watch_history.py).

The backend is read in batches, but a step of the scan can end at any change. The rest of a batch is kept for the next
step, so that no row is read twice. A kept row cannot become outdated, because a revision is never rewritten.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from pyetcd.state.mvcc.backend import BATCH_BYTES
from pyetcd.state.mvcc.index import FETCH_ROWS, Index
from pyetcd.state.mvcc.key_value_codec import frame
from pyetcd.state.mvcc.revision import to_key

READ_SECONDS: Final = 0.005
"""The time in backend reads after which a step normally ends."""
MAX_READ_SECONDS: Final = 0.05
"""The limit for a step that has not yet gained on the writers. It is half of the default heartbeat interval."""
FIRST_SCAN_ROWS: Final = 32
MAX_SCAN_ROWS: Final = 256
SMALL_ROW_BYTES: Final = 4096  # Scanning a larger row costs more than finding it in the value cache.


class ReadAhead:
    """Reads KeyValues in batches.

    Attributes:
        rows: The KeyValues of the latest batch that have not been used yet, by packed revision.
    """

    def __init__(self) -> None:
        self.rows: dict[int, bytes] = {}
        self._fetch_count = 1
        self._scan_count = FIRST_SCAN_ROWS
        self._has_small_rows = True

    @property
    def prefers_scan(self) -> bool:
        """True while the rows are so small and the disk is so fast that a scan may include cached values."""
        return self._has_small_rows and self._scan_count >= FIRST_SCAN_ROWS

    def read(self, index: Index, revs: list[int], is_consecutive: bool) -> Iterator[bytes]:
        """Yield the KeyValue of each revision. ``is_consecutive`` says that only tombstones lie between them."""
        rows = self.rows
        for at, rev in enumerate(revs):
            framed = rows.pop(rev, None)
            if framed is None:
                # Small scans would read each block many times, because only point reads use the block cache.
                can_scan = is_consecutive and self._scan_count >= FETCH_ROWS
                found = self._scan(index, revs[at : at + self._scan_count]) if can_scan else []
                if not found:
                    found = index.values.read(index.backend, revs[at : at + self._fetch_count])
                    self._fetch_count = index.next_fetch_count(self._fetch_count, found)
                rows = self.rows = dict(zip(revs[at : at + len(found)], found, strict=True))
                framed = rows.pop(rev)
            yield framed

    def _scan(self, index: Index, puts: list[int]) -> list[bytes]:
        """Return the KeyValues of the first ``puts``, or nothing if a row is missing. A point read reports that row."""
        budget, first_key = index.values.budget, to_key(puts[0])
        began = budget.now()
        prefix_length, rows = index.backend.revisions(first_key, to_key(puts[-1]) + b"\0")
        found: list[bytes] = []
        last, key_size, size = b"", prefix_length + len(first_key), 0
        for key, body in islice(rows, self._scan_count):
            if len(key) == key_size and body:  # The key of a tombstone is longer.
                found.append(frame(body))
                last = key
                size += len(body)
                if size >= BATCH_BYTES or len(found) == len(puts):
                    break
        budget.charge(began)
        self._scan_count = self._scan_count // 2 if budget.is_slow else min(2 * self._scan_count, MAX_SCAN_ROWS)
        self._has_small_rows = size <= SMALL_ROW_BYTES * len(found)
        if not found or last[prefix_length:] != to_key(puts[len(found) - 1]):
            return []
        index.values.misses += len(found)
        return found


class HistoryReads:
    """The state that the steps of one scan share.

    Attributes:
        goal: The revision that the current step must reach to gain on the writers.
        window: How many changes to look up together, or 0 for the maximum. A pause discards the unused lookups, so on
            a slow disk, a large window would be looked up many times.
    """

    def __init__(self) -> None:
        self.values = ReadAhead()
        self.previous_values = ReadAhead()
        self.goal = 0
        self.window = 0

    def must_pause(self, seconds: float, revision: int, rev: int, previous_rev: int) -> bool:
        """Return whether a step that has read for ``seconds`` must end before a change of ``revision``.

        ``rev`` and ``previous_rev`` are the packed revisions that the change needs from the backend, or 0.
        """
        if seconds < (READ_SECONDS if revision >= self.goal else MAX_READ_SECONDS):
            return False
        lacks_value = rev != 0 and rev not in self.values.rows
        return lacks_value or (previous_rev != 0 and previous_rev not in self.previous_values.rows)
