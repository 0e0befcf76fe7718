"""Tracks reads of old revisions, so that compaction does not remove a revision while it is being read."""

from __future__ import annotations


class ActiveReads:
    """A registry of the reads in progress, which are numbered in the order in which they began.

    A compaction waits only for the reads that began before the compaction. A later read cannot request a revision that
    the compaction removes.
    """

    __slots__ = ("_active", "started_count")

    def __init__(self) -> None:
        self.started_count = 0
        self._active: dict[int, None] = {}

    def register(self) -> ActiveRead:
        """Register a read, and return a context manager that unregisters the read on exit."""
        self.started_count += 1
        self._active[self.started_count] = None
        return ActiveRead(self.started_count, self._active)

    def any_active_up_to(self, number: int) -> bool:
        """Return whether any read with a sequence number of at most ``number`` is still in progress."""
        return next(iter(self._active), number + 1) <= number


class ActiveRead:
    """A context manager that represents one read in progress.

    The read is unregistered when the ``with`` block exits, or when this object is garbage collected.
    """

    __slots__ = ("_active", "_number")

    def __init__(self, number: int, active: dict[int, None]) -> None:
        self._number = number
        self._active = active

    def __enter__(self) -> None:
        """Do nothing, because the read was registered when this object was created."""

    def __exit__(self, *_: object) -> None:
        self._active.pop(self._number, None)

    def __del__(self) -> None:
        # A read runs in a generator, which its caller may discard before it finishes. If mypyc has compiled the
        # generator, discarding it runs no finally block and no __exit__.
        self._active.pop(self._number, None)
