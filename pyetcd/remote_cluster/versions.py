"""Parse the version that a member reports, and list the etcd fixes that the tools rely on.

The version limits come from etcd's changelogs and release tags.
"""

from __future__ import annotations

from typing import NamedTuple

Version = tuple[int, int, int]


def parse_version(text: str) -> tuple[int, int, int] | None:
    """Parse a version such as ``3.7.1``. Return None if ``text`` is not an etcd version."""
    parts = text.split("-")[0].split(".")
    if len(parts) != 3 or not all(part.isdecimal() for part in parts):
        return None
    return int(parts[0]), int(parts[1]), int(parts[2])


class Fix(NamedTuple):
    """A fix in upstream etcd.

    Attributes:
        defect: What a release without the fix does, worded to follow "etcd 3.5.16".
        releases: The first fixed release of each minor version, in ascending order. Later minor versions have the fix.
        introduced: The first release with the defect.
    """

    defect: str
    releases: tuple[Version, ...]
    introduced: Version = (0, 0, 0)

    def is_in(self, version: str) -> bool:
        """Return whether ``version`` is known to be free of the defect. An unknown version is not."""
        numbers = parse_version(version)
        return numbers is not None and not self.introduced <= numbers < self._first_for(numbers)

    def first_release(self, version: str) -> str:
        """Return the nearest release that fixes the defect of ``version``."""
        return ".".join(map(str, self._first_for(parse_version(version) or self.releases[-1])))

    def describe(self, version: str) -> str:
        return f"etcd {version} {self.defect} (fixed in {self.first_release(version)})"

    def _first_for(self, version: Version) -> Version:
        return next((each for each in self.releases if each[:2] >= version[:2]), self.releases[-1])


OLDEST_SOURCE = (3, 4, 0)
OLDEST_PEER = (3, 5, 0)

# Membership
MEMBER_RECORDS = Fix("does not store promotions and changed member URLs in its database", ((3, 5, 20),), (3, 5, 1))
STALE_MEMBERS = Fix("can keep removed members in its database", ((3, 5, 26),))
LEARNER_UPDATE = Fix("lists a learner as a voter after 'member update'", ((3, 5, 31), (3, 6, 12)))
# Permissions
RENEWAL_PERMISSIONS = Fix("renews leases without checking permissions", ((3, 4, 42), (3, 5, 28), (3, 6, 9)))
NESTED_PERMISSIONS = Fix("checks no permissions in nested transactions", ((3, 4, 42), (3, 5, 28), (3, 6, 9)))
HEALTH_WITH_AUTH = Fix("fails its /health check while authentication is enabled", ((3, 5, 1),), (3, 5, 0))
# Data
NESTED_QUOTA = Fix("does not count nested puts against its quota", ((3, 5, 33), (3, 6, 14), (3, 7, 1)))
HASH_AT_COMPACTION = Fix("cannot hash the revision at which it was compacted", ((3, 4, 27), (3, 5, 10)))
CRASH_CONSISTENCY = Fix("can have different data on its members after a crash", ((3, 5, 6),), (3, 5, 0))
# Watches
WATCH_PROGRESS = Fix("sends unreliable watch progress notifications", ((3, 4, 31), (3, 5, 13)))
EVENTS_AFTER_COMPACTION = Fix("can omit watch events near a compaction", ((3, 4, 36), (3, 5, 18)))
FUTURE_WATCH = Fix("can send old events to a watch of a future revision", ((3, 4, 38), (3, 5, 22), (3, 6, 2)))
