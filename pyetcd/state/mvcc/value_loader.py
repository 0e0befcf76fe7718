"""Replaces the references in a response with their values, in short steps and with bounded memory."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from pyetcd.base.response_pause import make_pause
from pyetcd.errors import DamagedState
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_value_codec import REFERENCE, any_reference, full_size, referenced_revision, to_reference
from pyetcd.state.mvcc.range_types import Query
from pyetcd.state.mvcc.read_budget import STEP_SECONDS, Action
from pyetcd.state.mvcc.response_chunks import Chunk, Rope
from pyetcd.state.mvcc.value_cache import SMALL_ENTRY

READ_ROWS: Final = 32  # the maximum number of values in one backend read
READ_BYTES: Final = 256 << 10  # the size at which one backend read ends
FIRST_STEP_BYTES: Final = 4096  # A transaction runs the first steps of all its ranges in one event loop iteration.
STEP_READS: Final = 32  # ends a step even if the clock does not advance
READ_AHEAD_BYTES: Final = 16 << 20
"""The size of the values that all unsent responses together may hold in addition to the cache's free space."""
RESPONSE_BYTES: Final = 4 << 20  # A larger response reads the rest while it is sent, and leaves room for others.
GUARANTEED_BYTES: Final = 64 << 10  # Every response may hold this much, because a smaller one is sent in one piece.


class ValueLoader:
    """Reads the values for one response. Later compactions and snapshots do not affect the reader.

    Create the reader in the step in which the request fixes its revision. All reads can raise DamagedState.
    """

    def __init__(self, index: Index) -> None:
        self._held = 0
        self._cache = index.values
        self._index = index
        self._pinned = index.values.pinned
        self._pinned.readers += 1
        self._budget = index.values.budget
        self._may_evict = False
        self._rows = 1 if self._budget.is_slow else min(4, READ_ROWS)
        self._reads = 0
        self._deadline = self._budget.now() + STEP_SECONDS

    def __del__(self) -> None:
        self._cache.response_bytes -= self._held
        self._pinned.readers -= 1

    def reserve(self, size: int) -> bool:
        """Return whether the response may hold ``size`` more bytes of values. They count until the reader is freed."""
        cache = self._cache
        if self._held + size > GUARANTEED_BYTES and not cache.has_room(cache.response_bytes + size - READ_AHEAD_BYTES):
            return False
        cache.response_bytes += size
        self._held += size
        return True

    def hold(self, framed: bytes, rev: int) -> bytes:
        """Return the KeyValue of the packed revision ``rev`` if the response may hold it, or else a reference."""
        if len(framed) <= SMALL_ENTRY or self.reserve(len(framed)):
            return framed
        return to_reference(framed, rev)

    def hold_previous(self, key: bytes, framed: bytes, revision: int) -> bytes:
        """Return the result of ``hold`` for the KeyValue that ``key`` had before its change in ``revision``."""
        return self.hold(framed, self._index.history.revision_at(key, revision - 1))

    def attach(self, rope: Rope) -> Rope:
        """Return a Rope that reads the missing values of ``rope`` whenever its contents are requested."""
        return Rope(rope.size, rope.chunks, self.load)

    def load(self, entries: Chunk, pauses: bool = False) -> Iterator[Chunk]:
        """Yield the complete KeyValues of ``entries`` in parts. Each part needs at most one backend read.

        For ``pauses``, see ``Rope.complete_chunks``. Only the event loop may set it.
        """
        if not any_reference(entries):
            yield entries
            return
        start = 0
        while start < len(entries):
            part = self._next_part(entries, start)[0]
            start += len(part)
            ready: list[Chunk] = []
            if pauses and self._budget.is_spent and any_reference(part):
                yield [make_pause(partial(self._read_in_turn, part, ready))]
            yield ready.pop() if ready else self._read(part, pauses)

    def load_first(self, entries: Chunk) -> Generator[None, None, Chunk]:
        """Return the first part that ``load`` yields, and yield while the read must wait."""
        while any_reference(entries) and self._budget.must_wait():
            yield
        return next(self.load(entries))

    def _next_part(self, entries: Chunk, start: int) -> tuple[Chunk, int]:
        """Return the entries for one backend read, and the size of their missing values."""
        rows = size = 0
        for at in range(start, len(entries)):
            if entries[at][0] == REFERENCE:
                rows += 1
                size += full_size(entries[at])
                if size >= READ_BYTES or rows == self._rows:
                    return entries[start : at + 1], size
        return entries[start:], size

    def _read_in_turn(self, part: Chunk, ready: list[Chunk], resume: Action) -> None:
        def read() -> None:
            try:
                with suppress(DamagedState):  # The sender repeats the read, and gets the error.
                    ready.append(self._read(part, True))
            finally:
                resume()

        self._budget.enqueue(read)

    def _read(self, part: Chunk, offers: bool) -> Chunk:
        """Return ``part`` with its values. With ``offers``, the cache may keep them."""
        references = [entry for entry in part if entry[0] == REFERENCE]
        revs = [referenced_revision(entry) for entry in references]
        values = self._cache.read(self._pinned.view or self._index.backend, revs)
        # A read cannot be interrupted, so it covers few rows while the disk is slow.
        self._rows = 1 if self._budget.is_slow else min(2 * self._rows, READ_ROWS)
        if offers and (self._may_evict or self._cache.has_room(sum(map(len, values)))):
            for reference, framed in zip(references, values, strict=True):
                self._index.offer(reference, framed, self._may_evict)
        if len(values) == len(part):
            return values
        values.reverse()
        return [values.pop() if entry[0] == REFERENCE else entry for entry in part]

    def read_ahead(self, rope: Rope, q: Query | None = None) -> Generator[None, None, Rope]:
        """Read as many missing values of ``rope`` as the response may hold, and yield between the steps.

        An error in these reads can still become the status of the request. The other values are read while the
        response is sent. ``q`` is the query of a request whose values may evict others.
        """
        chunks: list[Chunk] = []
        has_room, is_first = True, True
        for chunk in rope.chunks:
            if not any_reference(chunk):
                self._cache.hits += len(chunk)
                chunks.append(chunk)
                yield from self.pause_if_due()
                continue
            if is_first and q is not None:
                self._may_evict = not q.end or self._cache.record_list(q.key, q.end, rope.size)
                if rope.size > FIRST_STEP_BYTES:
                    yield
            is_first = False
            self._cache.hits += sum([entry[0] != REFERENCE for entry in chunk])
            kept: list[bytes] = []
            while has_room and len(kept) < len(chunk):
                while self._budget.must_wait():
                    yield
                part, size = self._next_part(chunk, len(kept))
                has_room = self._held < RESPONSE_BYTES and self.reserve(size)
                if has_room:
                    kept += self._read(part, True)
                if len(kept) < len(chunk) and not self._budget.must_wait():
                    yield from self.pause_if_due()
            chunks.append([*kept, *chunk[len(kept) :]] if kept else chunk)
            if len(chunks) < len(rope.chunks):
                yield from self.pause_if_due()
        return Rope(rope.size, chunks, self._pass_on if has_room else self.load)

    def _pass_on(self, entries: Chunk, pauses: bool) -> Iterator[Chunk]:
        """Yield complete entries. As a Rope's function, this method keeps their values reserved."""
        yield entries

    def pause_if_due(self) -> Iterator[None]:
        """Count one read, and yield if the current step has taken long enough."""
        self._reads += 1
        if self._reads >= STEP_READS or self._budget.now() > self._deadline:
            yield
            self._reads, self._deadline = 0, self._budget.now() + STEP_SECONDS
