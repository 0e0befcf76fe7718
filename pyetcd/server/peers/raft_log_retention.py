"""Decides how much of the Raft log a member keeps in memory for lagging peers."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping

TRUNCATE_INTERVAL = 100
_SENDING_SECONDS = 3600.0  # the maximum time that the log is kept while a snapshot is being sent
_LOADING_SECONDS = 300.0  # the same, after the snapshot has arrived; the peer then needs a new snapshot
_DISCONNECTED_SECONDS = 30.0  # the same, if the peer is not connected; etcd waits this long for every peer
_LOADING_SHARE = 4  # for slow disks, the limit is at least this multiple of the transfer time


class RaftLogRetention:
    """Decides when to truncate the in-memory Raft log.

    After a peer receives a snapshot, the peer needs the log entries that follow the snapshot. If those entries were
    already removed, the peer would need yet another snapshot. This class therefore postpones truncation until the peer
    has caught up.

    Truncation is postponed only for a limited time. The limit is at least five minutes, because a large database or a
    slow disk makes a peer catch up slowly. If the peer disconnects after receiving the snapshot, the limit is 30
    seconds, so that a crashed peer does not make the log grow for long.

    Args:
        kept_entries: The number of applied entries that a truncation keeps, for peers that lag slightly.
        every: The number of entries between truncations.
        is_connected: A function that takes a peer's member ID, and returns whether the peer is connected.
        kept_bytes: The size above which fewer entries are kept, unless a connected peer needs them. 0 means no limit.
    """

    def __init__(
        self,
        kept_entries: int,
        every: int = TRUNCATE_INTERVAL,
        is_connected: Callable[[int], bool] = lambda _: True,
        kept_bytes: int = 0,
    ) -> None:
        self._kept_bytes = kept_bytes
        self._sizes: deque[tuple[int, int]] = deque()  # recent pairs of an applied index and the total size up to it
        self._excess = 0  # the index up to which the entries exceed kept_bytes
        self._is_connected = is_connected
        self._every = every
        self._kept_entries = kept_entries
        self._truncated = 0  # the index up to which the log has been truncated
        self._waiting: dict[int, float] = {}  # the catch-up deadline of each peer that is sent a snapshot
        self._began: dict[int, float] = {}  # the start time of each snapshot transfer, by peer
        self._arrived: dict[int, float] = {}  # the time at which each peer received its last snapshot

    def snapshot_started(self, member: int, now: float) -> None:
        """Record the start of a snapshot transfer to ``member``.

        Truncation of the Raft log is postponed while that member catches up.
        """
        self._waiting[member] = now + _SENDING_SECONDS
        self._began[member] = now
        self._arrived.pop(member, None)

    def snapshot_sent(self, member: int, arrived: bool, now: float) -> None:
        """Record the end of a snapshot transfer to ``member``. ``arrived`` is true if the transfer succeeded."""
        # This method is not called if the member is removed from the cluster during the transfer.
        was_sent = self._waiting.pop(member, None) is not None
        took = now - self._began.pop(member, now)
        if arrived and was_sent:
            self._waiting[member] = now + max(_LOADING_SECONDS, _LOADING_SHARE * took)
            self._arrived[member] = now

    def record_size(self, applied: int, total_bytes: int) -> None:
        """Record the total size of all entries up to the index ``applied``."""
        sizes = self._sizes
        if self._kept_bytes and (not sizes or total_bytes - sizes[-1][1] > self._kept_bytes // 64):
            sizes.append((applied, total_bytes))
            while total_bytes - sizes[0][1] >= self._kept_bytes:
                self._excess = min(sizes.popleft()[0], applied - 1)

    def next_truncation(self, applied: int, now: float, matched: Callable[[], Mapping[int, int]]) -> int | None:
        """Return the index up to which to truncate the log, or None if no truncation is due yet.

        ``matched`` is a function that returns the highest log index that each peer is known to have, by member ID.
        """
        last = applied - self._kept_entries
        if last < self._truncated + self._every:
            last = 0
        if self._excess > self._truncated:
            needed = [index for member, index in matched().items() if self._is_connected(member)]
            last = max(last, min([self._excess, *needed]))
        if last <= self._truncated:
            return None
        if self._waiting:
            match_indexes = matched()
            self._waiting = {
                member: until
                for member, until in self._waiting.items()
                if now < until and match_indexes.get(member, last) < last and not self._has_died(member, now)
            }
            if self._waiting:
                return None
        self._arrived.clear()
        self._truncated = last
        return last

    def _has_died(self, member: int, now: float) -> bool:
        return now >= self._arrived.get(member, now) + _DISCONNECTED_SECONDS and not self._is_connected(member)
