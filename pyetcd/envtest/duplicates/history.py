"""Groups a run's journal by family. The objects stay in a temporary file, so they take no memory."""

from __future__ import annotations

import sqlite3
from typing import NamedTuple

from pyetcd.envtest.duplicates.rule import Creation, Step, Timeline, peak
from pyetcd.envtest.run_directory import RunDirectory


class Family(NamedTuple):
    """The objects that could be duplicates of each other. The owner is their controller, or empty."""

    server: str
    package: str
    resource: str
    namespace: str
    prefix: str
    owner_kind: str
    owner_name: str
    owner_uid: str

    @property
    def owner(self) -> str:
        return f"{self.owner_kind} {self.owner_name}" if self.owner_uid else "no controller owner"


class Measured(NamedTuple):
    """``peak`` is the largest number of simultaneous members, and ``size`` counts all that were ever created."""

    family: Family
    peak: int
    size: int


class Total(NamedTuple):
    objects: int = 0
    families: int = 0


_FAMILY = ", ".join(Family._fields)
_FAMILY_VALUES = ", ".join("?" * len(Family._fields))
_MEMBER = "server, resource, namespace, name"
_FAMILY_STEPS = f"members CROSS JOIN steps USING ({_MEMBER}) WHERE ({_FAMILY}) = ({_FAMILY_VALUES})"
_SCHEMA = f"""
    PRAGMA temp_store = FILE;
    CREATE TABLE members ({_FAMILY}, name, created, PRIMARY KEY ({_FAMILY}, name)) WITHOUT ROWID;
    CREATE TABLE steps ({_MEMBER}, step, time, PRIMARY KEY ({_MEMBER}, step)) WITHOUT ROWID;
    CREATE TABLE peaks (resource, owner_kind, prefix, peak, size);
    CREATE INDEX peaks_by_prefix ON peaks (resource, owner_kind, prefix, peak, size);
    CREATE INDEX sizes_by_prefix ON peaks (resource, owner_kind, prefix, size);
    CREATE INDEX peaks_by_kind ON peaks (resource, owner_kind, peak, size);
"""


class RunHistory:
    """The objects with generated names of a finished run."""

    def __init__(self, run: RunDirectory) -> None:
        self._database = sqlite3.connect("")
        self._database.executescript(_SCHEMA)
        execute = self._database.execute
        for kind, row, _ in run.entries():
            if kind == "creation":
                execute(f"INSERT OR IGNORE INTO members VALUES ({_FAMILY_VALUES}, ?, ?)", row)
            elif kind == "step":  # Several watches can report the same step.
                earliest = f"ON CONFLICT ({_MEMBER}, step) DO UPDATE SET time = min(time, excluded.time)"
                execute(f"INSERT INTO steps VALUES (?, ?, ?, ?, ?, ?) {earliest}", row)
        for step in (Step.CREATED, Step.SHOWN):  # An object that no watch withheld is visible from its creation.
            execute(f"INSERT OR IGNORE INTO steps SELECT {_MEMBER}, ?, created FROM members", [step])
        query = f"SELECT {_FAMILY}, count(*) FROM members GROUP BY {_FAMILY} ORDER BY package, min(created)"
        sizes = [(Family._make(row[:-1]), row[-1]) for row in execute(query)]
        self.families = [Measured(family, peak(self.timeline(family)), size) for family, size in sizes]
        for family, *counts in self.families:
            row = family.resource, family.owner_kind, family.prefix, *counts
            execute("INSERT INTO peaks VALUES (?, ?, ?, ?, ?)", row)

    def close(self) -> None:
        self._database.close()

    def timeline(self, family: Family) -> Timeline:
        rows = self._database.execute(f"SELECT time, step, name FROM {_FAMILY_STEPS} ORDER BY time, step", family)
        return ((time, Step(step), name) for time, step, name in rows)

    def largest_peak(self, family: Family) -> int:
        """Return the peak of this run's families that resemble one of another run, or 0 if there are none."""
        query = "SELECT max(peak) FROM peaks WHERE resource = ? AND owner_kind = ?"
        kind = family.resource, family.owner_kind
        (known,) = self._database.execute(f"{query} AND prefix = ?", (*kind, family.prefix)).fetchone()
        return int(known or self._database.execute(query, kind).fetchone()[0] or 0)  # A prefix can be random.

    def has_similar(self, family: Family, peak: int, size: int) -> bool:
        """Return whether this run has a family with this peak and size that resembles one of another run."""
        query = "SELECT 1 FROM peaks WHERE resource = ? AND owner_kind = ?"
        values = [family.resource, family.owner_kind]
        if self._database.execute(f"{query} AND prefix = ?", (*values, family.prefix)).fetchone():  # It can be random.
            query, values = f"{query} AND prefix = ?", [*values, family.prefix]
        return bool(self._database.execute(f"{query} AND peak = ? AND size = ?", (*values, peak, size)).fetchone())

    def always_has_size(self, family: Family, size: int) -> bool:
        """Return whether this run has families with the prefix of another run's family, and all have ``size``."""
        similar = "FROM peaks WHERE resource = ? AND owner_kind = ? AND prefix = ?"
        query = f"SELECT (SELECT min(size) {similar}), (SELECT max(size) {similar})"  # Each is one index lookup.
        sizes = self._database.execute(query, (family.resource, family.owner_kind, family.prefix) * 2).fetchone()
        return bool(sizes == (size, size))

    def siblings(self, family: Family, creation: Creation, count: int) -> list[tuple[str, float]]:
        """Return the names and creation times of the newest ``count`` members that existed at ``creation``."""
        query = f"""
            SELECT name, created FROM {_FAMILY_STEPS} AND name != ? AND time <= ?
            GROUP BY name HAVING NOT max(step = ?) ORDER BY created DESC LIMIT ?
        """
        return self._database.execute(query, (*family, creation.name, creation.time, Step.DELETED, count)).fetchall()

    def totals(self) -> dict[tuple[str, str], Total]:
        """Count what was created, by resource and owner kind."""
        sizes = f"SELECT resource, owner_kind, count(*) AS size FROM members GROUP BY {_FAMILY}"
        query = f"SELECT resource, owner_kind, sum(size), count(*) FROM ({sizes}) GROUP BY resource, owner_kind"
        return {(resource, kind): Total(*counts) for resource, kind, *counts in self._database.execute(query)}
