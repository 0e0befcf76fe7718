"""List the keys that existed at an archived revision, one page at a time.

The listing groups keys into folders, with the slash as the separator.

Revision numbers can repeat in an archive, so this module identifies a revision by a Step, which also holds a timeline
number (see ``archive_queries.Step``).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple

from .archive_queries import ArchiveView, Step
from .key_history import ChangeFinder

PAGE = 100
SLASH = b"/"


class Entry(NamedTuple):
    """One row of a key listing in the web UI. A row is either a key or a folder of keys that share a prefix.

    Attributes:
        name: The full key, or the folder's prefix.
        keys: The number of keys in the folder, or 0 if the row is a key.
        step: The timeline and revision of the key's last change, encoded as one integer (see ``Step.number``).
        size: The size of the key's value in bytes.
        what: The key's status. When one revision is listed, the status is "" or "deleted". When two revisions are
            compared, it is "new", "changed", "deleted" or "passing" (created and deleted in between).
    """

    name: bytes
    keys: int = 0
    step: int = 0
    size: int = 0
    what: str = ""


class Listing(NamedTuple):
    """A sorted list of keys that can be read in pages. ``describe`` is a function that returns the Entry for a key."""

    keys: list[bytes]
    describe: Callable[[bytes], Entry]

    def page(self, prefix: bytes, text: bytes = b"", begin: bytes = b"") -> tuple[list[Entry], bytes | None]:
        """Return ``(entries, next_key)`` for the page of entries under ``prefix`` that starts at the key ``begin``.

        ``next_key`` is where the next page starts, or None for the last page. If ``text`` is set, only the keys that
        contain ``text`` are listed, and they are not grouped into folders.
        """
        found = list(islice(self._entries(prefix, text, max(begin, prefix)), PAGE + 1))
        return found[:PAGE], found[PAGE].name if len(found) > PAGE else None

    def descend_single_groups(self, prefix: bytes) -> bytes:
        """Descend from the folder ``prefix`` while the only entry is a subfolder, and return the final prefix."""
        while len(below := list(islice(self._entries(prefix, b"", prefix), 2))) == 1 and below[0].keys:
            prefix = below[0].name
        return prefix

    def _entries(self, prefix: bytes, text: bytes, begin: bytes) -> Iterator[Entry]:
        at, end = bisect_left(self.keys, begin), self._end_of(prefix)
        while at < end:
            key = self.keys[at]
            if group := b"" if text else key[: key.find(SLASH, len(prefix) + 1) + 1]:
                following = self._end_of(group)
                yield Entry(group, following - at)
                at = following
            else:
                if text in key:
                    yield self.describe(key)
                at += 1

    def _end_of(self, prefix: bytes) -> int:
        """Return the index in ``keys`` just after the last key that starts with ``prefix``."""
        return bisect_left(self.keys, True, key=lambda key: key[: len(prefix)] > prefix)


def keys_at(view: ArchiveView, finder: ChangeFinder, step: Step, *, with_deleted: bool = False) -> Listing:
    """List the keys that existed at the archive position ``step``.

    If ``with_deleted`` is true, the listing also includes the keys that were deleted at or before that position.
    """
    state, deleted = view.state(step), dict[bytes, Step]()
    if with_deleted:
        for key, at in (*((each.key, each.step) for each in finder.deletions(step)), *finder.vanished_keys(step)):
            deleted[key] = max(at, deleted.get(key, at))

    def describe(key: bytes) -> Entry:
        if key not in state.entries:
            return Entry(key, 0, deleted[key].number, 0, "deleted")
        revision, size, _ = state.entries[key]
        return Entry(key, 0, Step(step.history, revision).number, size)

    return Listing(sorted(state.entries.keys() | deleted.keys()) if deleted else state.keys, describe)


def keys_changed(view: ArchiveView, finder: ChangeFinder, since: Step, step: Step) -> Listing:
    """List the keys that were written or deleted between two points in time, ``since`` (exclusive) and ``step``."""
    old, new = view.state(since).entries, view.state(step).entries
    deleted = {each.key: each.step for each in reversed(list(finder.deletions(step, since)))}
    changed = {key for key, entry in new.items() if old.get(key) != entry}

    def describe(key: bytes) -> Entry:
        if key not in new:
            return Entry(key, 0, deleted.get(key, step).number, 0, "deleted" if key in old else "passing")
        revision, size, _ = new[key]
        return Entry(key, 0, Step(step.history, revision).number, size, "changed" if key in old else "new")

    return Listing(sorted(changed | ((old.keys() | deleted.keys()) - new.keys())), describe)
