"""A restore point: a base snapshot and the changes up to a revision."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Set
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .archive import Archive
from .change_file_format import Change, iter_changes
from .errors import CorruptArchive
from .manifest import MANIFEST
from .restorable_ranges import RestorePlan
from .time_format import format_time
from .time_to_revision import ResolvedRevision


@dataclass
class Leases:
    """Tracks which leases exist at a restore point, based on the change files that follow the base snapshot.

    A change file lists either all existing leases, or only the leases that were granted or have ended.

    Attributes:
        seconds: The granted TTL of each lease in the change files, by lease ID. Leases that have ended are included.
        living: The IDs of the leases in the change files that have not ended.
        ended: The IDs of the leases that have ended, which means that they expired or were revoked.
        are_all: Whether a change file has listed all existing leases, so that ``living`` is complete. If false,
            ``live_leases`` adds the leases of the base snapshot that have not ended.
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
        """Return the IDs of the leases that existed at the restore point.

        ``base_leases`` holds the lease IDs in the snapshot from which the restore starts.
        """
        return self.living if self.are_all else self.living | (base_leases - self.ended)


@dataclass(frozen=True)
class RestorePoint:
    """Everything that is needed to restore the data at one revision to a file, or to serve that data to clients.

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

        Raises CorruptArchive if a required change file is corrupt or a revision is missing. Raises ArchiveFileMissing
        if a change file no longer exists, and OSError if a change file cannot be read.
        """
        known = self.way.base.revision
        for path, block in _blocks(self.archive, self.way):
            if block.last > known and block.first <= self.revision:
                for revision, events in iter_changes(block, path):
                    if revision == known + 1 <= self.revision:
                        known = revision
                        yield revision, events
        if known < self.revision:
            raise CorruptArchive(f"the archive {self.archive.storage} is corrupt: revision {known + 1} is missing")


@contextmanager
def open_with_fallback(
    archive: Archive, wanted: ResolvedRevision, warn: Callable[[str], object]
) -> Iterator[RestorePoint]:
    """Open the data at the revision ``wanted``, using the best snapshot and change files that are intact.

    If a corrupt or missing file forces the use of another snapshot, ``warn`` is called with a message.

    Raises NotRestorable if the revision is not in the archive. Also raises the same errors as ``open_restore_point``.
    """
    catalog = archive.catalog
    best, damage = catalog.plan_restore(*wanted), list[CorruptArchive]()
    with ExitStack() as opened:
        for plan in catalog.plans(best.revision, best.base.history, wanted.moment):
            try:
                found = opened.enter_context(open_restore_point(archive, plan, wanted.moment))
                break
            except CorruptArchive as problem:
                damage.append(problem)
        else:
            raise damage[0]
        missing = [
            f"{archive.path_of(each.name)} is missing"
            for each in catalog.losses.snapshots
            if each.history == plan.base.history
            and each.revision <= plan.revision
            and (not wanted.moment or each.moment <= wanted.moment)
            and (each.moment > plan.base.moment or plan.base.revision > plan.revision)
        ]
        if reasons := [*map(str, damage), *missing]:
            warn(
                f"{reasons[0]}. The snapshot from {format_time(plan.base.moment)} is used instead. The keys and "
                "values are not affected, but the users, roles and storage version come from this substitute snapshot"
            )
        yield found


@contextmanager
def open_restore_point(archive: Archive, plan: RestorePlan, moment: int = 0) -> Iterator[RestorePoint]:
    """Verify the snapshot and the change files that ``plan`` lists, and open them as a restore point.

    If the timestamp ``moment`` is set, the restore point ignores the compactions that happened after that time.

    Raises CorruptArchive if a required file is corrupt, or if the manifest shows that a file with required lease data
    was lost. Raises ArchiveFileMissing if a file in ``plan`` no longer exists, and OSError if a file cannot be read.
    """
    if lost := next(filter(plan.needs, archive.catalog.losses.empty_files), None):
        raise CorruptArchive(
            f"{archive.path_of(lost.name)} is missing. The file held no key changes, but the restored leases may be "
            f"outdated without the file. To restore anyway, move {MANIFEST} (the list of required files) out of the "
            "archive, and run the command again"
        )
    compacted, leases = plan.base.compacted, Leases()
    for _, block in _blocks(archive, plan):
        is_reached = min(block.first, block.last) <= plan.revision
        if is_reached:
            leases.take(block)
        else:  # a later block may have the TTL of a lease that had just been granted
            leases.seconds = {each.ID: each.TTL for each in block.leases} | leases.seconds
        if is_reached and block.compacted <= plan.revision and (not moment or block.marked_at[0] <= moment):
            compacted = max(compacted, block.compacted)
    with archive.snapshot(plan.base) as base:
        yield RestorePoint(archive, plan, base, compacted, leases)


def _blocks(archive: Archive, plan: RestorePlan) -> Iterator[tuple[str, ArchiveBlock]]:
    """Yield the blocks of the change files that lead from the snapshot ``plan.base`` to ``plan.revision``.

    Each block comes with the path of its file. The result continues for up to two blocks past ``plan.revision``, to
    find the TTLs of the newest leases. Leases are found by polling, so a lease can be recorded later than its keys.
    """
    has_reached_revision = False
    for changes in plan.changes:
        try:
            for path, block in archive.blocks(changes):
                if block.last >= plan.base.revision:
                    yield path, block
                if has_reached_revision:
                    return
                has_reached_revision = block.last > plan.revision
        except CorruptArchive:
            if plan.needs(changes):
                raise
