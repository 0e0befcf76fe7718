"""What is older than wanted leaves the archive, once a newer snapshot stands in its place.

That snapshot is made of an older one and the changes behind it; the cluster is not asked.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

from ..archive import Archive
from ..errors import NotArchived
from ..names import Base
from ..storage.storage import Storage
from ..timeline import Timeline

MakeBase = Callable[[Base, Path], int]
"""Writes the state that a base of the archive is to have, as a file; returns its compact revision."""
BASE_REVISIONS = 500_000
"""After so many a new snapshot is made, which bounds what a restore has to read."""


def add_base(storage: Storage, before: int, auth: int | None, make_base: MakeBase) -> None:
    """Make a snapshot of a moment just ``before`` when the newest one is far behind.  Raises BackupError, OSError.

    ``auth``: the source's state of users and roles.  With another one it would hide a snapshot that is on its way.
    """
    archive = Archive(storage)
    base = _newest_before(archive.timeline, before)
    if base is not None and base.auth == auth:
        newest = archive.timeline.bases[-1]
        if base.history == newest.history and base.revision >= newest.revision + BASE_REVISIONS:
            _made(archive, base, make_base)


def thin_out(storage: Storage, oldest: int, leeway: int, make_base: MakeBase) -> None:
    """Remove what only moments before ``oldest`` need, when that is more than ``leeway`` (both in milliseconds).

    Raises BackupError, OSError; then nothing is lost, and the next attempt goes on.
    """
    archive = Archive(storage)
    begin = _newest_before(archive.timeline, oldest)
    if begin is not None and archive.timeline.changes[0].since < oldest - leeway:
        if not any(base.moment == begin.moment and base.revision == begin.revision for base in archive.timeline.bases):
            begin = _made(archive, begin, make_base)
        _remove_before(archive, begin)


def _newest_before(timeline: Timeline, oldest: int) -> Base | None:
    """Return the snapshot with which the archive can begin: just before the file that tells of that moment."""
    for changes, following in reversed([pair for run in timeline.runs for pair in pairwise(run)]):
        if following.since <= oldest and changes.last > 0:
            try:
                way = timeline.way_to(changes.last, changes.history, changes.until)
            except NotArchived:
                return None
            return Base(changes.history, changes.last, 0, way.base.auth, changes.until)
    return None


def _made(archive: Archive, base: Base, make_base: MakeBase) -> Base:
    """Have the snapshot in the archive."""
    incoming = archive.storage.incoming(f"made-{base.moment}")
    incoming.unlink(missing_ok=True)
    try:
        made = base._replace(compacted=make_base(base, incoming))
        archive.storage.take(incoming, made.name)
    finally:
        incoming.unlink(missing_ok=True)
    return made


def _remove_before(archive: Archive, base: Base) -> None:
    """Remove what the snapshot replaces, snapshots first and the oldest first: no gap can be seen at any time."""
    timeline, place = archive.timeline, (base.history, base.revision)
    bases = [each for each in timeline.bases if (each.history, each.revision) <= place and each.moment < base.moment]
    files = [*timeline.spare, *timeline.changes]
    changes = [each for each in files if (each.history, each.last) <= place and each.until <= base.moment]
    for name in [each.name for each in bases] + [each.name for each in changes]:
        archive.storage.remove(name)
