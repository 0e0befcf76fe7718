"""Writes every change of the member's state to a traffic recording.

The changes include lease expirations and writes that clients sent to other members.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from time import monotonic
from typing import Final

from pyetcd.member.member import Member
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.watch.responses import event
from pyetcd.traffic_recording.block_encoder import ChangeLog

BATCH_SECONDS: Final = 0.001
"""The events within this time share one record and its timestamp."""
SLICE_EVENTS: Final = 250


class ChangeFeed:
    """Collects the events of each new revision, and writes the events to the change log of a traffic recording.

    Implements state.watch.hub.ChangeListener.
    """

    def __init__(self, member: Member, log: ChangeLog) -> None:
        self._member = member
        self._log = log
        self._revision = member.store.revision  # the last revision that has been received
        self._events: list[bytes] = []
        self._since = 0.0
        self._leases: dict[int, int] = {}  # the granted TTL of each lease at the last poll
        self._changed_leases = member.lessor.changed_ids = set(member.lessor.granted_ttls())
        member.hub.listener = self
        self.poll()

    @property
    def has_gap(self) -> bool:
        """True if some revisions were not recorded, because the member received them in a snapshot from the leader."""
        return self._revision != self._member.store.revision and not self._member.applier.busy

    def changed(self, revision: int, changes: Sequence[Change]) -> None:
        if revision == self._revision + 1:
            self._revision = revision
            now = monotonic()
            if now - self._since > BATCH_SECONDS:
                self.flush()
                self._since = now
            self._events += map(event, changes)

    def changed_in_slices(self, revision: int, changes: Sequence[Change]) -> Iterator[None]:
        pieces = []
        for start in range(0, len(changes), SLICE_EVENTS):
            pieces.append(b"".join(map(event, changes[start : start + SLICE_EVENTS])))
            yield
        if revision == self._revision + 1 and self._member.hub.listener is self:
            self.flush()
            self._revision, self._events, self._since = revision, pieces, monotonic()

    def flush(self) -> None:
        """Append the watch events collected since the last flush to the recording, as one encoded WatchResponse."""
        if self._events:
            self._log.events(self._since, b"".join(self._events))
            self._events, self._since = [], 0.0

    def poll(self) -> None:
        """Write the collected watch events to the recording, and then write a status record.

        The status record holds what watch events do not show: the store's revision, the compact revision, the auth
        revision, and the leases that were granted or have ended since the last call.
        """
        self.flush()
        member, now = self._member, monotonic()
        granted, ended = self._take_lease_changes()
        self._log.poll(
            now,
            now,
            revision=member.store.revision,
            compacted=max(0, member.store.compact_revision),
            auth_revision=member.auth.revision,
            granted=granted,
            ended=ended,
        )

    def close(self) -> None:
        """Stop listening for changes, and write the remaining changes to the change log."""
        self._member.hub.listener = self._member.lessor.changed_ids = None
        self.poll()

    def _take_lease_changes(self) -> tuple[dict[int, int], list[int]]:
        """Return the lease changes since the previous call, as ``(granted, ended)``.

        ``granted`` maps the ID of each new lease to its TTL. ``ended`` lists the IDs of the leases that have ended.
        """
        known, changed = self._leases, self._changed_leases
        current = self._member.lessor.granted_ttls(changed)
        granted = {id: ttl for id, ttl in current.items() if known.get(id) != ttl}
        ended = [id for id in changed if id in known and id not in current]
        known.update(granted)
        for id in ended:
            del known[id]
        changed.clear()
        return granted, ended
