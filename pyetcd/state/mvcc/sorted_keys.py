"""A sorted set of keys.

The store keeps deleted keys in this set, so that a range query at an older revision can still find them.
"""

from __future__ import annotations

import itertools
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

MAX_CHUNK_KEYS: Final = 1000
# merge at least this many keys at a time, unless the affected chunks have this many times more keys
MERGE_THRESHOLD: Final = 16


class SortedKeys:
    """A sorted set of keys, stored as a list of chunks.

    Attributes:
        chunks: Sorted lists of keys. The constant MAX_CHUNK_KEYS limits their length.
        firsts: The lower bound of the keys in each chunk. The first bound is b"".
        shared_chunks: None, unless this set is a copy-on-write copy of another set. In a copy, this attribute holds the
            ``id()`` of each chunk that the two sets still share. A shared chunk must be copied before it is modified.
    """

    __slots__ = ("chunks", "firsts", "shared_chunks")

    def __init__(self) -> None:
        self.chunks: list[list[bytes]] = [[]]
        self.firsts: list[bytes] = [b""]
        self.shared_chunks: dict[int, None] | None = None

    def copy_on_write(self) -> SortedKeys:
        """Return a copy-on-write copy. The original must not be modified while the copy is in use."""
        draft = SortedKeys()
        draft.chunks, draft.firsts = self.chunks.copy(), self.firsts.copy()
        draft.shared_chunks = dict.fromkeys(map(id, draft.chunks))
        return draft

    def _unshare_chunk(self, i: int) -> list[bytes]:
        """Return chunk ``i`` as a list that is safe to modify.

        If another SortedKeys object shares the chunk, replace the chunk with a copy first.
        """
        chunk = self.chunks[i]
        if self.shared_chunks is not None and id(chunk) in self.shared_chunks:
            chunk = self.chunks[i] = chunk.copy()
        return chunk

    def __len__(self) -> int:
        return sum(map(len, self.chunks))

    def __iter__(self) -> Iterator[bytes]:
        for chunk in self.chunks:
            yield from chunk

    def __contains__(self, key: bytes) -> bool:
        chunk = self.chunks[bisect_right(self.firsts, key) - 1]
        j = bisect_left(chunk, key)
        return j < len(chunk) and chunk[j] == key

    def add(self, key: bytes) -> None:
        """Add a key that is not in the set yet."""
        i = bisect_right(self.firsts, key) - 1
        chunk = self.chunks[i] if self.shared_chunks is None else self._unshare_chunk(i)
        chunk.insert(bisect_left(chunk, key), key)
        if len(chunk) > MAX_CHUNK_KEYS:
            self._split(i)

    def add_all(self, keys: list[bytes]) -> None:
        """Add new keys, which must be sorted in ascending order.

        A large batch is merged with the existing keys in its range. As measured by `make micro`, adding 2,000 keys
        takes 70 µs, compared with 490 µs one at a time.
        """
        if len(keys) >= MERGE_THRESHOLD:
            i, k = bisect_right(self.firsts, keys[0]) - 1, bisect_right(self.firsts, keys[-1])
            between = self.chunks[i:k]
            if len(keys) * MERGE_THRESHOLD >= sum(map(len, between)):
                self._replace(
                    i, k, sorted(itertools.chain(keys, *between))
                )  # both runs are sorted, so the sort only merges them
                return
        for key in keys:
            self.add(key)

    def _replace(self, i: int, k: int, keys: list[bytes]) -> None:
        """Replace the chunks in the slice ``[i:k]`` with ``keys``."""
        starts = range(0, len(keys), MAX_CHUNK_KEYS // 2)
        self.chunks[i:k] = [keys[s : s + MAX_CHUNK_KEYS // 2] for s in starts]
        self.firsts[i + 1 : k] = [keys[s] for s in starts[1:]]

    def _split(self, i: int) -> None:
        chunk = self.chunks[i]
        right = chunk[MAX_CHUNK_KEYS // 2 :]
        del chunk[MAX_CHUNK_KEYS // 2 :]
        self.chunks.insert(i + 1, right)
        self.firsts.insert(i + 1, right[0])

    def discard(self, key: bytes) -> None:
        """Remove a key. Do nothing if the key is not in the set."""
        i = bisect_right(self.firsts, key) - 1
        chunk = self.chunks[i]
        j = bisect_left(chunk, key)
        if j < len(chunk) and chunk[j] == key:
            chunk = chunk if self.shared_chunks is None else self._unshare_chunk(i)
            del chunk[j]
            if not chunk and i:
                del self.chunks[i], self.firsts[i]

    def fill(self, keys: list[bytes]) -> None:
        """Replace the contents of the set with ``keys``, which must be sorted and distinct."""
        starts = range(0, len(keys), MAX_CHUNK_KEYS // 2) if keys else range(1)
        self.chunks = [keys[s : s + MAX_CHUNK_KEYS // 2] for s in starts]
        self.firsts = [b"" if s == 0 else keys[s] for s in starts]

    def slice(self, start: bytes, stop: bytes | None, limit: int) -> list[bytes]:
        """Return up to ``limit`` keys of [start, stop) in ascending order. A ``stop`` of None means no upper bound."""
        found: list[bytes] = []
        i = bisect_right(self.firsts, start) - 1
        a = bisect_left(self.chunks[i], start)
        while len(found) < limit and i < len(self.chunks) and (stop is None or self.firsts[i] < stop):
            chunk = self.chunks[i]
            b = len(chunk) if stop is None else bisect_left(chunk, stop)
            found += chunk[a : min(b, a + limit - len(found))]
            i, a = i + 1, 0
        return found

    def check(self) -> None:
        """Assert every invariant."""
        assert self.firsts[0] == b"" and len(self.firsts) == len(self.chunks)
        assert all(self.chunks[1:])
        keys = list(self)
        assert all(a < b for a, b in itertools.pairwise(keys))
        for i, chunk in enumerate(self.chunks):
            assert len(chunk) <= MAX_CHUNK_KEYS and all(key >= self.firsts[i] for key in chunk)
            assert i + 1 == len(self.firsts) or all(key < self.firsts[i + 1] for key in chunk)
