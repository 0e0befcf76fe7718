"""A restore point: a base snapshot and the changes up to a revision."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Set
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .archive import Archive
from .change_file_format import Writes, read_writes
from .errors import CorruptArchive
from .file_names import BaseSnapshot
from .manifest import MANIFEST
from .restorable_ranges import Catalog, RestorePlan
from .time_format import format_time
from .time_to_revision import ResolvedRevision


@dataclass
class LeaseTracker:
    """Tracks which leases exist at a restore point, based on the change files that follow the base snapshot.

    Most change files record only which leases were granted and which ended. Some record a full list of the leases.

    Attributes:
        ttls: The granted TTL of every lease in the change files, by lease ID, including leases that have ended.
        active: The IDs of the leases in the change files that have not ended.
        ended: The IDs of the leases that expired or were revoked.
        has_full_list: Whether a full list has been read. If not, ``active`` may lack leases from the base snapshot.
    """

    ttls: dict[int, int] = field(default_factory=dict)
    active: set[int] = field(default_factory=set)
    ended: set[int] = field(default_factory=set)
    has_full_list: bool = False

    def apply_block(self, block: ArchiveBlock) -> None:
        granted = {each.ID: each.TTL for each in block.leases}
        if block.has_all_leases:
            self.has_full_list = True
            self.active.clear()
        self.ttls |= granted
        self.active |= granted.keys()
        self.active.difference_update(block.ended_leases)
        self.ended.update(block.ended_leases)

    def live_leases(self, base_leases: Set[int]) -> Set[int]:
        """Return the IDs of the leases that existed at the restore point.

        ``base_leases`` holds the lease IDs in the snapshot from which the restore starts.
        """
        return self.active if self.has_full_list else self.active | (base_leases - self.ended)


@dataclass(frozen=True)
class RestorePoint:
    """The archived data at one revision, opened so that it can be written to a file or served to clients.

    Attributes:
        base_path: The local path of the snapshot that the restore starts from.
        compacted: The compact revision that the source cluster had at this restore point.
        replaced: The snapshot that the restore would have started from in an intact archive, if that is another one.
    """

    archive: Archive
    plan: RestorePlan
    base_path: Path
    compacted: int
    leases: LeaseTracker
    replaced: BaseSnapshot | None = None

    @property
    def revision(self) -> int:
        return self.plan.revision

    def changes(self) -> Iterator[Writes]:
        """Yield the changes after the base snapshot, one block at a time. Each call reads them again.

        Raises CorruptArchive if a required change file is corrupt or a revision is missing. Raises ArchiveFileMissing
        if a change file no longer exists, and OSError if a change file cannot be read.
        """
        known = self.plan.base.revision
        for path, block in _read_plan_blocks(self.archive, self.plan):
            if block.first <= known + 1 <= min(block.last, self.revision):
                writes = read_writes(block, path)
                new = slice(bisect_right(writes.revisions, known), bisect_right(writes.revisions, self.revision))
                known = min(block.last, self.revision)
                yield Writes(writes.revisions[new], writes.types[new], writes.key_values[new])
        if known < self.revision:
            raise CorruptArchive(f"the archive {self.archive.storage} is corrupt: revision {known + 1} is missing")


@contextmanager
def open_with_fallback(
    archive: Archive, target: ResolvedRevision, warn: Callable[[str], object]
) -> Iterator[RestorePoint]:
    """Open the archived data at the revision ``target``, and yield it as a RestorePoint.

    If a required file is corrupt or missing, the function tries to start from another snapshot. If that works, the
    function passes a message for the user to the callback ``warn``.

    Raises:
        NotRestorable: If the revision is not in the archive.
        CorruptArchive: If a required file is corrupt or lost, and no other snapshot can be used.
        ArchiveFileMissing: If a file has disappeared since the archive was listed.
        OSError: If a file cannot be read.
    """
    catalog = archive.catalog
    best, damage = catalog.plan_restore(*target), list[CorruptArchive]()
    wanted = _intended_snapshot(catalog, best, target.timestamp)
    plans = catalog.plans(best.revision, best.base.timeline, target.timestamp)
    with ExitStack() as opened:
        for plan in sorted(plans, key=lambda each: each.base.auth_state != wanted.auth_state):
            try:
                found = opened.enter_context(open_restore_point(archive, plan, target.timestamp))
                break
            except CorruptArchive as problem:
                damage.append(problem)
        else:
            raise damage[0]
        missing = [f"{archive.path_of(wanted.name)} is missing"] if wanted in catalog.losses.snapshots else []
        if reasons := [*map(str, damage), *missing]:
            warn(f"{reasons[0]}. The snapshot from {format_time(plan.base.timestamp)} is used instead")
        yield found if plan.base == wanted else replace(found, replaced=wanted)


def _intended_snapshot(catalog: Catalog, best: RestorePlan, timestamp: int) -> BaseSnapshot:
    """Return the snapshot that has the users and roles of a restore point, even if that snapshot is missing."""
    missing = [
        each
        for each in catalog.absent.snapshots
        if each.timeline == best.base.timeline
        and each.revision <= best.revision
        and (not timestamp or each.timestamp <= timestamp)
        and (each.timestamp > best.base.timestamp or best.base.revision > best.revision)
    ]
    return max(missing, key=lambda each: (each.revision, each.timestamp), default=best.base)


@contextmanager
def open_restore_point(archive: Archive, plan: RestorePlan, timestamp: int = 0) -> Iterator[RestorePoint]:
    """Verify the snapshot and the change files that ``plan`` lists, and yield their data as a RestorePoint.

    ``timestamp`` is the time to restore to, or 0. The compactions after that time are ignored.

    Raises:
        CorruptArchive: If a required file is corrupt, or if the archive has lost a file with required lease data.
        ArchiveFileMissing: If a file in ``plan`` no longer exists.
        OSError: If a file cannot be read.
    """
    if lost := next(filter(plan.needs, archive.catalog.losses.empty_files), None):
        raise CorruptArchive(
            f"{archive.path_of(lost.name)} is missing. That file recorded no puts or deletes, so the keys and values "
            f"are complete. However, the restored leases may be outdated. To restore anyway, move {MANIFEST} (the "
            "list of required files) out of the archive, and run the command again"
        )
    compacted, leases = plan.base.compacted, LeaseTracker()
    for _, block in _read_plan_blocks(archive, plan):
        is_reached = min(block.first, block.last) <= plan.revision
        if is_reached:
            leases.apply_block(block)
        else:  # a later block may have the TTL of a lease that had just been granted
            leases.ttls = {each.ID: each.TTL for each in block.leases} | leases.ttls
        if is_reached and block.compacted <= plan.revision and (not timestamp or block.marked_at[0] <= timestamp):
            compacted = max(compacted, block.compacted)
    with archive.open_snapshot(plan.base) as base:
        yield RestorePoint(archive, plan, base, compacted, leases)


def _read_plan_blocks(archive: Archive, plan: RestorePlan) -> Iterator[tuple[str, ArchiveBlock]]:
    """Yield ``(path, block)`` for the blocks of changes from the snapshot ``plan.base`` up to ``plan.revision``.

    Up to two later blocks are yielded too, because the TTL of a lease can be recorded after the keys that use the
    lease.
    """
    has_reached_revision = False
    for changes in plan.changes:
        try:
            for path, block in archive.read_blocks(changes):
                if block.last >= plan.base.revision:
                    yield path, block
                if has_reached_revision:
                    return
                has_reached_revision = block.last > plan.revision
        except CorruptArchive:
            if plan.needs(changes):
                raise
