"""The names of an archive's files.  They say which revisions and times are where, so a list of names is a time line.

    base_0001_000000001234_000000001000_2_20261223T093105.123Z.db
         history, revision, compact revision, state of users and roles, moment

    changes_0001_000000001235_000000001300_20261223T093105.123Z_20261223T093106.140Z
    late_…  history, first and last revision, moments between which they have come

Revisions belong to a history.  A cluster that is restored from an older backup begins another one: its revisions are
smaller again, and mean something else.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from .times import from_stamp, stamp

_STAMP = r"(\d{8}T\d{6}\.\d{3}Z)"
_BASE = re.compile(rf"base_(\d+)_(\d+)_(\d+)_(\d+)_{_STAMP}\.db")
_CHANGES = re.compile(rf"(changes|late)_(\d+)_(\d+)_(\d+)_{_STAMP}_{_STAMP}")


class Base(NamedTuple):
    """A snapshot of the whole cluster, as its Maintenance API gives it.

    ``auth``: twice the auth revision, and one more while authentication was on; 0 where the source did not say.
    """

    history: int
    revision: int
    compacted: int
    auth: int
    moment: int

    @property
    def name(self) -> str:
        return f"base_{self.history:04}_{self.revision:012}_{self.compacted:012}_{self.auth}_{stamp(self.moment)}.db"

    @property
    def oldest(self) -> int:
        """The first revision whose state it holds."""
        return max(self.compacted, 1)


class Changes(NamedTuple):
    """All changes from the revision ``first`` to ``last``; none when ``last`` is smaller.

    ``since``, ``until``: moments at which the source had got no further than to the one before, and than to ``last``.

    ``late``: they came long after they were made, so only the revisions in between are known, not their times.
    """

    history: int
    first: int
    last: int
    since: int
    until: int
    late: bool = False

    @property
    def name(self) -> str:
        revisions = f"{self.first:012}_{self.last:012}"
        kind = "late" if self.late else "changes"
        return f"{kind}_{self.history:04}_{revisions}_{stamp(self.since)}_{stamp(self.until)}"


def parse_name(name: str) -> Base | Changes | None:
    """Return what a name says; None for other files."""
    if found := _BASE.fullmatch(name):
        history, revision, compacted, auth = map(int, found.groups()[:4])
        return Base(history, revision, compacted, auth, from_stamp(found[5]))
    if found := _CHANGES.fullmatch(name):
        history, first, last = map(int, found.groups()[1:4])
        return Changes(history, first, last, from_stamp(found[5]), from_stamp(found[6]), found[1] == "late")
    return None


def read_names(names: Iterable[str]) -> tuple[list[Base], list[Changes], list[Changes]]:
    """Return snapshots, changes, and the spare changes that a longer file has too, each kind in its order."""
    named = [parse_name(name) for name in names]
    changes = [each for each in named if isinstance(each, Changes)]
    needed = _without_joined(changes)
    return sorted(each for each in named if isinstance(each, Base)), needed, sorted(set(changes) - set(needed))


def _without_joined(changes: list[Changes]) -> list[Changes]:
    """Order by revision, then time, and leave out each file that lies inside the one before."""
    kept: list[Changes] = []
    for each in sorted(changes, key=lambda c: (c.history, c.first, c.since, -c.last, -c.until)):
        if not (kept and _contains(kept[-1], each)):
            kept.append(each)
    return kept


def _contains(outer: Changes, inner: Changes) -> bool:
    same_history = outer.history == inner.history
    return same_history and inner.first >= outer.first and (inner.last, inner.until) <= (outer.last, outer.until)
