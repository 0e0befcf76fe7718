"""The index of older data: earlier revisions, deleted keys and an ordered list of changes since the last compaction.

The current revision of each key is in the key tree (key_tree.py) and is not repeated among the earlier revisions. A key
with only one revision therefore needs no list of earlier revisions. That is the usual case after a bulk load or a
compaction.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, overload

from pyetcd.base.untracked_lists import untracked
from pyetcd.state.mvcc.revision import MAIN_SHIFT, TOMBSTONE, format_revision, packed_after
from pyetcd.state.mvcc.sorted_keys import SortedKeys

MAX_TUPLE_LENGTH: Final = 32  # above this many revisions, a key's tuple becomes a list that grows in place
PARTS: Final = 256
MASK: Final = PARTS - 1

Revisions = Sequence[int]


def put_before(revs: Revisions | None, bound: int) -> int:
    """Return the last of ``revs`` below the packed revision ``bound``, or 0 if it is a tombstone or there is none."""
    if not revs or revs[0] >= bound:
        return 0
    rev = revs[bisect_left(revs, bound) - 1]
    return 0 if rev & TOMBSTONE else rev


class RevisionMap:
    """A mapping from each key to its earlier revisions.

    The mapping is split into many small dicts, so that the server never stalls to resize one large dict. Such a resize
    takes 23 ms at 700,000 keys, and the next resize takes twice as long (`make micro`).

    The attribute ``parts`` is the list of dicts. For speed, some callers look up ``parts[hash(key) & MASK]`` directly.
    """

    __slots__ = ("parts",)

    def __init__(self) -> None:
        self.parts: list[dict[bytes, Revisions]] = [{} for _ in range(PARTS)]

    @overload
    def get(self, key: bytes) -> Revisions | None: ...

    @overload
    def get(self, key: bytes, default: Revisions) -> Revisions: ...

    def get(self, key: bytes, default: Revisions | None = None) -> Revisions | None:
        return self.parts[hash(key) & MASK].get(key, default)

    def __contains__(self, key: bytes) -> bool:
        return key in self.parts[hash(key) & MASK]

    def __getitem__(self, key: bytes) -> Revisions:
        return self.parts[hash(key) & MASK][key]

    def __setitem__(self, key: bytes, revs: Revisions) -> None:
        self.parts[hash(key) & MASK][key] = revs

    def __delitem__(self, key: bytes) -> None:
        del self.parts[hash(key) & MASK][key]

    def __len__(self) -> int:
        return sum(map(len, self.parts))

    def __iter__(self) -> Iterator[bytes]:
        for part in self.parts:
            yield from part

    def values(self) -> Iterator[Revisions]:
        for part in self.parts:
            yield from part.values()

    def items(self) -> Iterator[tuple[bytes, Revisions]]:
        for part in self.parts:
            yield from part.items()


class History:
    """An in-memory index of the superseded revisions and the deleted keys.

    Attributes:
        revs: Maps each key to its earlier revisions in ascending order, as packed integers (revision.py). The key's
            current revision is not included. For a deleted key, the last revision is a tombstone.
        changed_revs, changed_keys: Two parallel lists, together called the list of changes. They hold the revision and
            the key of every change from the compact revision on, oldest first.
        trimmed: The number of changes that compactions have removed from the front of the list of changes. The position
            of a change is its list index plus this number, so a position stays valid after a compaction.
    """

    __slots__ = ("changed_keys", "changed_revs", "deleted_keys", "revs", "trimmed")

    def __init__(self) -> None:
        self.revs = RevisionMap()
        self.deleted_keys = SortedKeys()
        self.changed_revs: list[int] = untracked([])
        self.changed_keys: list[bytes] = untracked([])
        self.trimmed = 0

    # -- writing

    def supersede(self, key: bytes, rev: int) -> None:
        """Add ``rev`` to the past revisions of ``key``, because the key now has a newer revision."""
        part = self.revs.parts[hash(key) & MASK]
        revs = part.get(key)
        if revs is None:
            # A few revisions are stored in a tuple, because the garbage collector stops tracking a tuple of integers.
            # Half a million lists would add 44 ms to each garbage collection (`make micro`).
            part[key] = (rev,)
        elif isinstance(revs, list):
            revs.append(rev)
        elif len(revs) < MAX_TUPLE_LENGTH:
            part[key] = (*revs, rev)
        else:
            part[key] = [*revs, rev]

    def add_tombstones(self, keys: Sequence[bytes], revs: Sequence[int], tombstones: Sequence[int]) -> None:
        """Record the deletion of many keys.

        The three arguments are parallel. For each key, ``revs`` has the last revision before the deletion, and
        ``tombstones`` has the revision of the deletion.
        """
        # This loop is twice as fast as calling self.supersede for every revision (`make micro`).
        parts = self.revs.parts
        for key, pair in zip(keys, zip(revs, tombstones, strict=True), strict=True):
            part = parts[hash(key) & MASK]
            if key not in part:
                part[key] = pair
            else:
                for rev in pair:
                    self.supersede(key, rev)

    def copy_on_write(self) -> History:
        """Return a History for a large write that readers must not see yet (incremental_write.py).

        The new History has its own copy-on-write set of deleted keys. It shares ``revs``, ``changed_revs`` and
        ``changed_keys`` with this History, so anything added to those attributes appears in both objects.
        """
        draft = History.__new__(History)
        draft.revs, draft.changed_revs, draft.changed_keys = self.revs, self.changed_revs, self.changed_keys
        draft.deleted_keys, draft.trimmed = self.deleted_keys.copy_on_write(), self.trimmed
        return draft

    # -- reading

    def revision_at(self, key: bytes, revision: int) -> int:
        """Return the packed revision of the last change to ``key`` at or before ``revision``.

        Return 0 if the key did not exist at ``revision``.

        The history does not contain the latest change of an existing key. The caller must therefore look in the key
        tree first, and call this method only if the key is missing from the tree or has changed after ``revision``.
        """
        return put_before(self.revs.parts[hash(key) & MASK].get(key), revision + 1 << MAIN_SHIFT)

    def position_after(self, revision: int) -> int:
        """Return the position of the first change after ``revision``.

        The history numbers its changes consecutively, and a position is such a number. A position stays valid when a
        compaction removes older changes.
        """
        return self.trimmed + bisect_left(self.changed_revs, packed_after(revision))

    def changed_between(self, start: int, stop: int) -> list[bytes]:
        """Return the key of each change whose position is in [start, stop), oldest first.

        Positions come from ``position_after``. Changes that a compaction has already removed are omitted.
        """
        return self.changed_keys[max(start - self.trimmed, 0) : max(stop - self.trimmed, 0)]

    # -- compaction

    def compact_changes(self, start: int, stop: int, revision: int, limit: int) -> tuple[list[int], int]:
        """Remove the revisions that a compaction at ``revision`` discards, for the changes at positions [start, stop).

        The compaction keeps a key's last change at or before ``revision``, and discards all earlier changes. If that
        last change is a deletion before ``revision``, the compaction discards the deletion too. For example, if a key
        has puts at revisions 3, 5 and 9, a compaction at revision 7 discards only revision 3.

        The newest changes come first, because a key's last change removes all of its old revisions at once. Its
        earlier changes then find no entry, which is cheaper than examining one.

        Return the removed revisions, and the ``stop`` with which to continue. The method stops early after about
        ``limit`` revisions.
        """
        dropped: list[int] = []
        parts, keys, changes = self.revs.parts, self.changed_keys, self.changed_revs
        for at in range(stop - self.trimmed - 1, start - self.trimmed - 1, -1):
            key = keys[at]
            part = parts[hash(key) & MASK]
            revs = part.get(key)
            if revs is None:
                continue
            change = changes[at]
            if change <= revs[0] and not change & TOMBSTONE:
                continue
            n = len(revs)
            is_current = change > revs[-1]
            if not is_current:
                n = bisect_left(revs, packed_after(revision))
                if n and (not revs[n - 1] & TOMBSTONE or revs[n - 1] >> MAIN_SHIFT == revision):
                    n -= 1
            if n == len(revs) <= limit:
                dropped += part.pop(key)
                if not is_current:
                    self.deleted_keys.discard(key)
            elif n:
                n = min(n, limit)
                dropped += revs[:n]
                part[key] = revs[n:]
            if len(dropped) >= limit:  # This key may have more revisions to remove.
                return dropped, at + self.trimmed + 1
        return dropped, start

    def trim_changes(self, revision: int, limit: int) -> bool:
        """Remove up to ``limit`` changes older than ``revision`` from ``changed_revs`` and ``changed_keys``.

        Return True if no change older than ``revision`` remains.
        """
        # The changes at exactly ``revision`` must stay. They can include deletions, whose tombstones only the next
        # compaction removes, and that compaction finds them through this list.
        n = bisect_left(self.changed_revs, revision << MAIN_SHIFT)
        cut = min(n, limit)
        del self.changed_revs[:cut], self.changed_keys[:cut]
        self.trimmed += cut
        return cut == n

    # -- debugging

    def describe(self, key: bytes, current_rev: int) -> str:
        """Return the revisions of a key as text, oldest first, such as ``{2.0, 3.0(t)} {5.0}``.

        Each pair of braces is one generation, which lasts from the key's creation to its deletion. ``(t)`` marks a
        tombstone.
        """
        generations: list[list[str]] = [[]]
        for rev in [*self.revs.get(key, ()), *([current_rev] if current_rev else [])]:
            generations[-1].append(format_revision(rev))
            if rev & TOMBSTONE:
                generations.append([])
        return " ".join("{" + ", ".join(revs) + "}" for revs in generations if revs)
