"""The rule for the empty rows that ``--bump-revision`` writes (docs/protocol/files.md#restore-and-etcdutl).

As in etcd, these rows are the versions of the empty key. No request can read that key, so the index keeps the rows
apart from all other keys. Only compaction and HashKV take them into account.
"""

from __future__ import annotations

from bisect import bisect_left

from pyetcd.state.mvcc.revision import packed_after


class BumpRows:
    """The empty rows of a store. ``revs`` has their packed revisions in ascending order."""

    __slots__ = ("revs",)

    def __init__(self) -> None:
        self.revs: list[int] = []

    def exists_at(self, revision: int) -> bool:
        """Return whether the empty key has a version at ``revision``."""
        return bool(self.revs) and self.revs[0] < packed_after(revision)

    def superseded_at(self, revision: int) -> list[int]:
        """Return the rows that a newer row has replaced as of ``revision``."""
        return self.revs[: bisect_left(self.revs, packed_after(revision))][:-1]

    def compact(self, revision: int) -> list[int]:
        """Forget and return the rows that a compaction at ``revision`` removes."""
        dropped = self.superseded_at(revision)
        del self.revs[: len(dropped)]
        return dropped
