"""Buffer the data that was received from the source cluster until it is written to the archive."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterable
from threading import Condition
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import ArchiveBlock, ArchivedLease, SourceHash
from pyetcd.pb.kv_pb2 import Event

from ..file_names import ChangeFile
from ..time_to_revision import RevisionTimestamp, is_late

FULL_BYTES = 2 << 20
"""A buffer of this size is written immediately.

At twice this size, the watch blocks and the source retains the rest.
"""
RECENT_BYTES, RECENT_CHANGES = 1 << 18, 32
"""The limits for the recent changes that are kept to recognize the source."""


class ChangeBuffer:
    """A thread-safe buffer for the data that was received from the source cluster but is not yet in the archive.

    The buffer holds changes, leases and marks. A mark is a time and the cluster's revision at that time. The events of
    one revision are always added and removed together.

    The most recent changes remain available from ``recent_changes`` after they are written to the archive.

    Args:
        timeline: The timeline number of the revisions. A timeline is a separate sequence of revisions (see
            file_names.py).
        last: The last revision that is already archived. The buffer starts with the next revision.
        start_mark: The time and the revision at which the next change file starts.
        recent: If a backup is resuming, the most recent archived changes as serialized WatchResponses.
    """

    def __init__(self, timeline: int, last: int, start_mark: RevisionTimestamp, recent: Iterable[bytes] = ()) -> None:
        self.timeline = timeline
        self.last = last
        self.start_mark = start_mark
        self.changed = Condition()
        self.closed = False
        self._recent = deque(recent)
        self._recent_bytes = sum(map(len, self._recent))
        self._earlier: list[Event] = []
        self._has_all_recent = not self._recent
        self._marks: list[RevisionTimestamp] = []
        self._clear()

    def _clear(self) -> None:
        self.bytes = 0
        self._first = self.last + 1
        self._bodies: list[bytes] = []
        self._arrivals: list[RevisionTimestamp] = []
        self._compacted = 0
        self._leases: dict[int, int] = {}
        self._ended: set[int] = set()
        self._has_all_leases = False
        self._hashes: list[SourceHash] = []

    # -- input -------------------------------------------------------------------------------------------------------

    def add(self, timestamp: int, last: int, body: bytes) -> None:
        """Add the serialized WatchResponse ``body``, blocking while the buffer is full.

        ``timestamp`` is the time at which the response arrived, and ``last`` is the highest revision in the response.
        """
        with self.changed:
            self.changed.wait_for(lambda: self.bytes < 2 * FULL_BYTES or self.closed)
            if self.closed:
                return
            self._bodies.append(body)
            self._remember(body)
            self._arrivals.append(RevisionTimestamp(timestamp, last))
            self.last = last
            self.bytes += len(body)
            if self.bytes >= FULL_BYTES:
                self.changed.notify_all()

    def _remember(self, body: bytes) -> None:
        self._recent.append(body)
        self._recent_bytes += len(body)
        while self._recent_bytes > RECENT_BYTES and len(self._recent) > 1:
            self._recent_bytes -= len(self._recent.popleft())
            self._earlier, self._has_all_recent = [], False

    def seed_recent_changes(self, events: Iterable[Event], last: int) -> None:
        """Initialize ``recent_changes`` with the newest changes in a snapshot.

        The backup later looks for these changes in the cluster's history to detect that the cluster was restored.

        Args:
            events: The newest changes in the snapshot.
            last: Events after this revision are ignored. The value must not exceed ``self.last``.
        """
        with self.changed:
            # The snapshot's changes are not needed if the buffer was created with archived changes, or if the buffer
            # has already received more than RECENT_BYTES of changes.
            if self._has_all_recent:
                self._earlier = [each for each in events if each.kv.mod_revision <= last]

    def recent_changes(self) -> list[Event]:
        """Return the most recent changes, oldest first, including any that were passed to ``seed_recent_changes``.

        The backup compares these changes with the cluster's history to detect that the cluster was restored.
        """
        with self.changed:
            earlier, bodies = self._earlier, b"".join(self._recent)
        events = list(rpc.WatchResponse.FromString(bodies).events[-RECENT_CHANGES:])
        first = events[0].kv.mod_revision if events else sys.maxsize
        return [*(each for each in earlier if each.kv.mod_revision < first), *events][-RECENT_CHANGES:]

    def ends_with(self, events: Iterable[Any]) -> bool:
        """Return whether ``events`` match the events that the buffer already has for its newest revision.

        A new watch delivers that revision again, so a mismatch means that the cluster's history has changed. ``events``
        may lack some of the buffered events, because a compaction can remove events.
        """
        known = rpc.WatchResponse.FromString(self._recent[-1] if self._recent else b"").events
        buffered = [event for event in known if event.kv.mod_revision == self.last]
        rest = iter(buffered)
        return not buffered or all(event in rest for event in events if event.kv.mod_revision == self.last)

    def record_mark(self, mark: RevisionTimestamp) -> None:
        """Store ``mark``, which says what revision the backed-up cluster had at a certain time."""
        with self.changed:
            self._marks.append(mark)

    def record_compaction(self, revision: int) -> None:
        """Record that the source cluster has been compacted at ``revision``."""
        with self.changed:
            self._compacted = revision

    def record_leases(self, granted: dict[int, int], ended: Iterable[int], *, is_full_list: bool = False) -> None:
        """Record new leases and ended leases.

        Args:
            granted: The TTL of each new lease, by lease ID.
            ended: The IDs of the leases that have expired or were revoked.
            is_full_list: True if ``granted`` lists all existing leases instead of only the new leases.
        """
        with self.changed:
            self._leases |= granted
            self._ended = self._ended.difference(granted).union(ended)
            self._has_all_leases |= is_full_list

    def record_hash(self, source_hash: SourceHash) -> None:
        """Record a HashKV result from the source cluster."""
        with self.changed:
            self._hashes.append(source_hash)

    def close(self) -> None:
        """Wake up any blocked call to ``add``, and discard all changes that are added from now on.

        No data is lost, because the next watch receives the discarded changes again.
        """
        with self.changed:
            self.closed = True
            self.changed.notify_all()

    # -- output ------------------------------------------------------------------------------------------------------

    @property
    def safe_until(self) -> RevisionTimestamp:
        """The latest time and revision that will be restorable once the buffered data is in the archive."""
        with self.changed:
            # Skip any mark whose revision is ahead of the changes that have arrived so far.
            return max((each for each in self._marks if each.revision <= self.last), default=self.start_mark)

    def drain(self, *, always: bool = False) -> tuple[ChangeFile, ArchiveBlock] | None:
        """Remove the buffered data, and return ``(file, block)``: the name and the contents of the next change file.

        If there is nothing to write, return None, unless ``always`` is true.
        """
        with self.changed:
            marks = [self.start_mark, *(each for each in self._marks if each.revision <= self.last)]
            self._marks = self._marks[len(marks) - 1 :]
            self.start_mark = marks[-1]
            metadata = self._compacted, self._leases, self._ended, self._has_all_leases, self._hashes
            # otherwise a neighboring file's range would contain it
            has_length = marks[-1].timestamp > marks[0].timestamp
            if not (always or self._bodies or (has_length and any(metadata))):
                return None
            block = self._block(marks)
            self._clear()
            self.changed.notify_all()
            return ChangeFile(
                self.timeline, block.first, block.last, marks[0].timestamp, marks[-1].timestamp, is_late(block)
            ), block

    def _block(self, marks: list[RevisionTimestamp]) -> ArchiveBlock:
        return ArchiveBlock(
            first=self._first,
            last=self.last,
            marked_at=[each.timestamp for each in marks],
            marked_revisions=[each.revision for each in marks],
            arrived_at=[each.timestamp for each in self._arrivals],
            arrived_revisions=[each.revision for each in self._arrivals],
            changes=b"".join(self._bodies),  # concatenated protobuf messages parse as one message
            compacted=self._compacted,
            leases=[ArchivedLease(ID=each, TTL=seconds) for each, seconds in self._leases.items()],
            ended_leases=sorted(self._ended),
            has_all_leases=self._has_all_leases,
            hashes=self._hashes,
        )
