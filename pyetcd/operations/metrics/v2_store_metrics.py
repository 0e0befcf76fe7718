"""Emulates the metrics of etcd's v2 store. pyetcd itself has no v2 store.

etcd copies the membership to its v2 store whenever it takes a snapshot. Regardless of --snapshot-count, etcd takes a
snapshot in memory every 100 entries. The number of applied entries therefore determines how many v2 store reads and
writes etcd makes.

pyetcd computes those numbers only when /metrics is scraped, so the emulation does not slow down client writes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final, Protocol

from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.samples import scalars

MEMORY_SNAPSHOT_ENTRIES: Final = 100
DISK_SNAPSHOT_ENTRIES: Final = 10_000


class CountedMember(Protocol):
    @property
    def client_urls(self) -> Collection[str]:
        """The client URLs, which are empty until the member has started for the first time."""


class MembershipSource(Protocol):
    @property
    def members(self) -> Mapping[int, CountedMember]: ...

    @property
    def removed(self) -> Collection[int]: ...

    @property
    def version(self) -> str:
        """The cluster version, which is empty until it has been decided."""


class AppliedSource(Protocol):
    @property
    def applied_index(self) -> int: ...


class V2StoreCollector(Collector):
    """Emulates etcd's read and write counters for the v2 store. pyetcd itself has no v2 store.

    Each time etcd takes a snapshot, it copies the list of cluster members to its v2 store. This collector estimates
    from the applied index how many snapshots etcd would have taken. It reports the reads and writes that etcd would
    have needed to copy the list that many times.
    """

    def __init__(self, server: AppliedSource, membership: MembershipSource, snapshot_count: int) -> None:
        self._server = server
        self._membership = membership
        self._reads = self._creates = self._sets = 0
        # At startup, etcd replays the log entries that follow its last snapshot on disk. Assume that etcd saves such
        # a snapshot every ``snapshot_count`` entries. Replaying more than MEMORY_SNAPSHOT_ENTRIES triggers one extra
        # snapshot.
        at_start = server.applied_index
        self._last = at_start - at_start % ((snapshot_count or DISK_SNAPSHOT_ENTRIES) + 1)
        if at_start - self._last > MEMORY_SNAPSHOT_ENTRIES:  # entries replayed from the WAL are applied in one batch
            self._count(1)
            self._last = at_start

    def collect(self) -> Iterator[Metric]:
        copies = (self._server.applied_index - self._last) // (MEMORY_SNAPSHOT_ENTRIES + 1)
        self._last += copies * (MEMORY_SNAPSHOT_ENTRIES + 1)
        self._count(copies)
        reads = {"getRecursive": self._reads}
        writes = {"create": self._creates, "set": self._sets}
        for name, counts in (("reads", reads), ("writes", writes)):
            rows = (({"action": action}, count) for action, count in counts.items() if count)
            yield scalars(f"etcd_debugging_store_{name}_total", rows)

    def _count(self, copies: int) -> None:
        known = self._membership
        self._reads += copies
        self._creates += copies * (len(known.members) + len(known.removed))
        self._sets += copies * (sum(bool(each.client_urls) for each in known.members.values()) + bool(known.version))
