"""Delete data that is older than the retention period, after a newer snapshot has replaced it.

The new snapshot is built from an older snapshot and the changes after it, without contacting the cluster.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

from ..archive import Archive
from ..errors import NotRestorable
from ..file_names import BaseSnapshot
from ..storage.storage import Storage
from ..timeline import Timeline

MakeBase = Callable[[BaseSnapshot, Path], int]
"""A function that writes the snapshot file for a new base and returns its compact revision."""
BASE_REVISIONS = 500_000
"""A new snapshot is built after this many revisions, which limits how much a restore has to read."""


def add_base(storage: Storage, before: int, auth: int | None, make_base: MakeBase) -> None:
    """Add a base snapshot as of just before the time ``before``, if the archive's newest snapshot is much older.

    ``auth`` is the source's current auth state. No snapshot is built with a different auth state, because it would hide
    a snapshot that is being downloaded. Raises BackupError or OSError.
    """
    archive = Archive(storage)
    base = _newest_before(archive.timeline, before)
    if base is not None and base.auth == auth:
        newest = archive.timeline.bases[-1]
        if base.history == newest.history and base.revision >= newest.revision + BASE_REVISIONS:
            _build_base(archive, base, make_base)


def apply_retention(storage: Storage, oldest: int, leeway: int, make_base: MakeBase) -> None:
    """Delete the files that are needed only to restore times before ``oldest``.

    Nothing is deleted until those files span more than ``leeway`` milliseconds.

    Raises BackupError or OSError. In that case no data is lost, and the next attempt resumes the cleanup.
    """
    archive = Archive(storage)
    begin = _newest_before(archive.timeline, oldest)
    if begin is not None and archive.timeline.changes[0].since < oldest - leeway:
        if not any(base.moment == begin.moment and base.revision == begin.revision for base in archive.timeline.bases):
            begin = _build_base(archive, begin, make_base)
        _remove_before(archive, begin)


def _newest_before(timeline: Timeline, oldest: int) -> BaseSnapshot | None:
    """Describe a base snapshot that could become the start of the archive while keeping ``oldest`` restorable.

    That snapshot lies just before the change file that covers ``oldest``.
    """
    for changes, following in reversed([pair for run in timeline.runs for pair in pairwise(run)]):
        if following.since <= oldest and changes.last > 0:
            try:
                plan = timeline.plan_restore(changes.last, changes.history, changes.until)
            except NotRestorable:
                return None
            return BaseSnapshot(changes.history, changes.last, 0, plan.base.auth, changes.until)
    return None


def _build_base(archive: Archive, base: BaseSnapshot, make_base: MakeBase) -> BaseSnapshot:
    """Build the snapshot and add it to the archive."""
    incoming = archive.storage.incoming(f"made-{base.moment}")
    incoming.unlink(missing_ok=True)
    try:
        new_base = base._replace(compacted=make_base(base, incoming))
        archive.storage.take(incoming, new_base.name)
    finally:
        incoming.unlink(missing_ok=True)
    return new_base


def _remove_before(archive: Archive, base: BaseSnapshot) -> None:
    """Delete the files that the snapshot ``base`` makes redundant.

    Snapshots are deleted first, starting with the oldest, so that readers never see a gap.
    """
    timeline, position = archive.timeline, (base.history, base.revision)
    bases = [each for each in timeline.bases if (each.history, each.revision) <= position and each.moment < base.moment]
    files = [*timeline.redundant, *timeline.changes]
    changes = [each for each in files if (each.history, each.last) <= position and each.until <= base.moment]
    for name in [each.name for each in bases] + [each.name for each in changes]:
        archive.storage.remove(name)
