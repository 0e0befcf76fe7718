"""The state at a revision: a snapshot, and what happened afterwards."""

from __future__ import annotations

from collections.abc import Iterator, Set
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .archive import Archive
from .blocks import Change, changes_of
from .timeline import Way


@dataclass
class Leases:
    """What was heard of leases after the base.

    ``seconds``: granted ones by id, also of leases that have ended.  ``living``: ids, where ``are_all`` says that there
    were no others.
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

    def living_after(self, of_base: Set[int]) -> Set[int]:
        """Return the ids of the leases there were, given those of the base."""
        return self.living if self.are_all else self.living | (of_base - self.ended)


@dataclass(frozen=True)
class Past:
    """All that is needed to write or serve a state.

    ``base`` is a snapshot file of this machine; ``compacted``: how far the source had compacted.
    """

    archive: Archive
    way: Way
    base: Path
    compacted: int
    leases: Leases

    @property
    def revision(self) -> int:
        return self.way.revision

    def changes(self) -> Iterator[Change]:
        """Read the changes behind the base, as often as they are asked for.

        Raises DamagedArchive, FileGone, OSError.
        """
        known = self.way.base.revision
        for path, block in _blocks(self.archive, self.way):
            if block.last > known and block.first <= self.revision:
                for revision, events in changes_of(block, path):
                    if known < revision <= self.revision:
                        known = revision
                        yield revision, events


@contextmanager
def past(archive: Archive, way: Way) -> Iterator[Past]:
    """Have all that leads to a state at hand.  Raises DamagedArchive, FileGone, OSError."""
    compacted, leases = way.base.compacted, Leases()
    for _, block in _blocks(archive, way):
        if min(block.first, block.last) <= way.revision:
            leases.take(block)
        else:  # it may know a lease that was new
            leases.seconds = {each.ID: each.TTL for each in block.leases} | leases.seconds
        if block.first <= way.revision and block.compacted <= way.revision:
            compacted = max(compacted, block.compacted)
    with archive.storage.opened(way.base.name) as base:
        yield Past(archive, way, base, compacted, leases)


def _blocks(archive: Archive, way: Way) -> Iterator[tuple[str, ArchiveBlock]]:
    """Read the blocks from the base up to the revision, and the one behind."""
    is_there = False
    for changes in way.changes:
        for path, block in archive.blocks(changes):
            if block.last >= way.base.revision:
                yield path, block
            if is_there:
                return
            is_there = block.last > way.revision
