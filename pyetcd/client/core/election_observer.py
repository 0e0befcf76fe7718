"""Watch the leader of an election."""

from __future__ import annotations

from collections import OrderedDict, deque
from contextlib import suppress

from pyetcd import errors

from .key_codec import Text, to_bytes
from .key_value_types import Change, Item
from .pagination import RangePaginator
from .restore_detection import fingerprint
from .session import PAUSE, Namespace
from .watching import ResumingWatch


class LeaderWatch:
    """Reports the current leader of an election, and then each change of the leader or the leader's value.

    The leader is reported as None while the election has no leader.
    """

    def __init__(self, space: Namespace, name: Text) -> None:
        self._space, self._prefix = space, to_bytes(name) + b"/"
        self._candidates = OrderedDict[str, Item]()  # in the order of their creation
        self._last_reported: Item | None = None
        self._unapplied: deque[Change] = deque()
        self._is_first = True
        self._watching: ResumingWatch | None = None
        self._closed = False

    async def open(self) -> None:
        """Look up the election's current leader, and prepare to watch for later changes of leader.

        Raises EtcdError if the server rejects the request, or if no member responds within the client's timeout.
        """
        self._last_reported = await self._read()

    def close(self) -> None:
        """Stop watching the election, and interrupt any blocked call to the ``next`` method."""
        self._closed = True
        if self._watching is not None:
            self._watching.close()

    async def next(self) -> tuple[Item | None] | None:
        """Return the current leader on the first call. On later calls, wait for the leader to change.

        The result is one of these values:

        - ``(leader,)`` if the election has a leader.
        - ``(None,)`` if the election has no leader.
        - None if ``close`` was called.

        After a compaction or a restore, the method recovers by reading the election's keys again. Raises EtcdError if
        the server rejects that read, or if the watch fails for any other reason.
        """
        if self._is_first and not self._closed:
            self._is_first = False
            return (self._last_reported,)
        assert self._watching is not None
        while True:
            leader = await self._wait_for_change(self._watching)
            if self._closed:
                return None
            if leader != self._last_reported:
                self._last_reported = leader
                return (leader,)

    async def _wait_for_change(self, watching: ResumingWatch) -> Item | None:
        """Wait for the next revision that changes the election's keys, and apply all of its changes.

        Return the current leader's key and value as an Item, or None if there is no leader.
        """
        try:
            if not self._unapplied:
                self._unapplied.extend(await watching.next_batch())
        except errors.Compacted:
            return await self._read_again()
        if not self._unapplied:  # the watch or the entire client was closed
            self._closed = True
            return None
        revision = self._unapplied[0].revision
        while self._unapplied and self._unapplied[0].revision == revision:
            change = self._unapplied.popleft()
            if change.deleted:
                self._candidates.pop(change.key, None)
            else:
                self._candidates[change.key] = change.item
        return self._leader()

    async def _read_again(self) -> Item | None:
        """Read the election's keys. Like the watch, keep trying for as long as an outage lasts."""
        while not self._closed:
            with suppress(errors.Unavailable, errors.Compacted):  # A compaction can come between two pages.
                return await self._read()
            await self._space.session.transport.pause(PAUSE)
        return None

    async def _read(self) -> Item | None:
        pages = RangePaginator(self._space, self._prefix)
        found: list[Item] = []
        while page := await pages.next_page(background=self._watching is not None):
            found += page
        found.sort(key=lambda item: item.create_revision)
        self._candidates = OrderedDict((item.key, item) for item in found)
        self._watching = ResumingWatch(
            self._space,
            self._space.names.prefix_range(self._prefix),
            after=pages.revision,
            rereads=True,
            known=lambda: [fingerprint(item) for item in self._candidates.values()],
        )
        if self._closed:  # another thread called ``close`` and closed only the previous watch
            self._watching.close()
        return self._leader()

    def _leader(self) -> Item | None:
        return next(iter(self._candidates.values()), None)
