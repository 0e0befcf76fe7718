"""Replaces the references in a response with their values, in short steps and with bounded memory."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Final

from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_value_codec import REFERENCE, any_reference, full_size, referenced_revision, to_reference
from pyetcd.state.mvcc.response_chunks import Chunk, Rope
from pyetcd.state.mvcc.value_cache import SMALL_ENTRY

READ_ROWS: Final = 32  # the maximum number of values in one backend read
READ_BYTES: Final = 256 << 10  # the size at which one backend read ends
STEP_SECONDS: Final = 0.002
STEP_READS: Final = 32  # ends a step even if the clock does not advance
READ_AHEAD_BYTES: Final = 16 << 20
"""The size of the values that all unsent responses together may hold in addition to the cache's free space."""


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
        self._has_references = index.values.has_references
        self._rows = min(4, READ_ROWS)
        self._reads = 0
        self._deadline = index.values.now() + STEP_SECONDS

    def __del__(self) -> None:
        self._cache.response_bytes -= self._held
        self._pinned.readers -= 1

    @property
    def has_references(self) -> bool:
        """False if the response cannot contain a reference."""
        # Between the steps, a write can add the cache's first reference, and a snapshot can remove the last.
        return self._has_references or self._cache.has_references

    def reserve(self, size: int) -> bool:
        """Return whether the response may hold ``size`` more bytes of values. They count until the reader is freed."""
        cache = self._cache
        if not cache.has_room(cache.response_bytes + size - READ_AHEAD_BYTES):
            return False
        cache.response_bytes += size
        self._held += size
        return True

    def hold(self, framed: bytes, rev: int) -> bytes:
        """Return the KeyValue of the packed revision ``rev`` if the response may hold it, or else a reference."""
        if len(framed) <= SMALL_ENTRY or self.reserve(len(framed)):
            return framed
        self._has_references = True
        return to_reference(framed, rev)

    def hold_previous(self, key: bytes, framed: bytes, revision: int) -> bytes:
        """Return the result of ``hold`` for the KeyValue that ``key`` had before its change in ``revision``."""
        return self.hold(framed, self._index.history.revision_at(key, revision - 1))

    def attach(self, rope: Rope) -> Rope:
        """Return a Rope that reads the missing values of ``rope`` whenever its contents are requested."""
        return Rope(rope.size, rope.chunks, self.load)

    def load(self, entries: Chunk) -> Iterator[Chunk]:
        """Yield the complete KeyValues of ``entries`` in parts. Each part needs at most one backend read."""
        if not any_reference(entries):
            yield entries
            return
        cache, start = self._cache, 0
        while start < len(entries):
            revs: list[int] = []
            stop, size = start, 0
            for at in range(start, len(entries)):
                entry, stop = entries[at], at + 1
                if entry[0] == REFERENCE:
                    revs.append(referenced_revision(entry))
                    size += full_size(entry)
                    if size >= READ_BYTES or len(revs) == self._rows:
                        break
            began = cache.now()
            part = cache.read(self._pinned.view or self._index.backend, revs)
            # A read cannot be interrupted, so it covers few rows while the disk is slow.
            self._rows = min(2 * self._rows, READ_ROWS) if cache.now() - began < STEP_SECONDS else 1
            if len(part) < stop - start:
                part.reverse()
                part = [part.pop() if each[0] == REFERENCE else each for each in entries[start:stop]]
            start = stop
            yield part

    def read_ahead(self, rope: Rope, may_evict: bool = False) -> Generator[None, None, Rope]:
        """Read every missing value of ``rope`` before its response begins, and yield between the steps.

        A read error can then still become the status of the request. Values beyond READ_AHEAD_BYTES are read again
        while the response is sent, normally from the kernel's page cache.
        """
        chunks: list[Chunk] = []
        for chunk in rope.chunks:
            kept: list[bytes] = []
            for part in self.load(chunk):
                if part is chunk:
                    self._cache.hits += len(chunk)
                else:
                    kept += self._keep(chunk[len(kept) : len(kept) + len(part)], part, may_evict)
                yield from self.pause_if_due()
            chunks.append(kept or chunk)
        return Rope(rope.size, chunks, self.load)

    def _keep(self, entries: Chunk, loaded: Chunk, may_evict: bool) -> Chunk:
        """Offer the ``loaded`` form of ``entries`` to the cache, and return the form that the response may hold."""
        cache = self._cache
        read = [at for at in range(len(entries)) if entries[at] is not loaded[at]]
        size = sum([len(loaded[at]) for at in read])
        cache.hits += len(entries) - len(read)
        if may_evict or cache.has_room(size):
            for at in read:
                self._index.offer(entries[at], loaded[at], may_evict)
        return loaded if self.reserve(size) else entries

    def pause_if_due(self) -> Iterator[None]:
        """Count one read, and yield if the current step has taken long enough."""
        self._reads += 1
        if self._reads >= STEP_READS or self._cache.now() > self._deadline:
            yield
            self._reads, self._deadline = 0, self._cache.now() + STEP_SECONDS
