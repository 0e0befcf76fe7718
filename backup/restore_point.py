"""A restore point: a base snapshot and the changes up to a revision."""

from __future__ import annotations

from collections.abc import Iterator, Set
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .archive import Archive
from .change_files import Change, iter_changes
from .timeline import RestorePlan


@dataclass
class Leases:
    """The lease information that was recorded after the base snapshot.

    ``seconds`` maps lease IDs to granted TTLs, including those of ended leases. ``living`` holds the IDs of live
    leases. If ``are_all`` is true, no other leases were live.
    """

    seconds: dict[int, int] = field(default_factory=dict)
    living: set[int] = field(default_factory=set)
    ended: set[int] = field(default_factory=set)
    are_all: bool = False

    def take(self, block: ArchiveBlock) -> None:
        granted = {each.ID: each.TTL for each in block.leases}
        if block.has_all_leases:
            self.are_all = True
            self.living.clear()
        self.seconds |= granted
        self.living |= granted.keys()
        self.living.difference_update(block.ended_leases)
        self.ended.update(block.ended_leases)

    def live_leases(self, base_leases: Set[int]) -> Set[int]:
        """Return the IDs of the leases that existed at the restore point, given the IDs in the base snapshot."""
        return self.living if self.are_all else self.living | (base_leases - self.ended)


@dataclass(frozen=True)
class RestorePoint:
    """Everything that is needed to write or serve the data at one revision.

    ``base`` is the path of a local snapshot file. ``compacted`` is the source's compact revision at that point.
    """

    archive: Archive
    way: RestorePlan
    base: Path
    compacted: int
    leases: Leases

    @property
    def revision(self) -> int:
        return self.way.revision

    def changes(self) -> Iterator[Change]:
        """Yield the changes after the base snapshot. Each call reads them again.

        Raises CorruptArchive, ArchiveFileMissing or OSError.
        """
        known = self.way.base.revision
        for path, block in _blocks(self.archive, self.way):
            if block.last > known and block.first <= self.revision:
                for revision, events in iter_changes(block, path):
                    if known < revision <= self.revision:
                        known = revision
                        yield revision, events


@contextmanager
def open_restore_point(archive: Archive, plan: RestorePlan) -> Iterator[RestorePoint]:
    """Open the restore point that ``plan`` describes. Raises CorruptArchive, ArchiveFileMissing or OSError."""
    compacted, leases = plan.base.compacted, Leases()
    for _, block in _blocks(archive, plan):
        if min(block.first, block.last) <= plan.revision:
            leases.take(block)
        else:  # a later block may have the TTL of a lease that had just been granted
            leases.seconds = {each.ID: each.TTL for each in block.leases} | leases.seconds
        if block.first <= plan.revision and block.compacted <= plan.revision:
            compacted = max(compacted, block.compacted)
    with archive.storage.opened(plan.base.name) as base:
        yield RestorePoint(archive, plan, base, compacted, leases)


def _blocks(archive: Archive, plan: RestorePlan) -> Iterator[tuple[str, ArchiveBlock]]:
    """Yield the blocks from the base snapshot up to the revision, plus one more block."""
    has_reached_revision = False
    for changes in plan.changes:
        for path, block in archive.blocks(changes):
            if block.last >= plan.base.revision:
                yield path, block
            if has_reached_revision:
                return
            has_reached_revision = block.last > plan.revision
