"""Tracks in-progress reads of old revisions, so that compactions do not remove the revisions that these reads need."""

from __future__ import annotations


class Readers:
    """A registry of the reads in progress, which are numbered in the order in which they began.

    A compaction waits only for the reads that began before the compaction. A later read cannot request a revision that
    the compaction removes.
    """

    __slots__ = ("_active", "begun")

    def __init__(self) -> None:
        self.begun = 0
        self._active: dict[int, None] = {}

    def one_more(self) -> Reader:
        """Register a read, and return a context manager that unregisters the read on exit."""
        self.begun += 1
        self._active[self.begun] = None
        return Reader(self.begun, self._active)

    def any_up_to(self, number: int) -> bool:
        """Return whether any read with a sequence number of at most ``number`` is still in progress."""
        return next(iter(self._active), number + 1) <= number


class Reader:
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
