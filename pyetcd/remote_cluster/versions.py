"""Parse the version that a member reports, and list etcd's fixes and the changes that can break clients.

The version limits come from etcd's changelogs and release tags.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Literal, NamedTuple

Version = tuple[int, int, int]
Feature = Literal["auth", "gateway", "headers", "keys_only", "peer_urls", "tls", "watch"]
PyetcdSides = Literal["", "new", "both"]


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
        return numbers is not None and not self.introduced <= numbers < _first_for(self.releases, numbers)

    def first_release(self, version: str) -> str:
        """Return the nearest release that fixes the defect of ``version``."""
        return ".".join(map(str, _first_for(self.releases, parse_version(version) or self.releases[-1])))

    def describe(self, version: str) -> str:
        return f"etcd {version} {self.defect} (fixed in {self.first_release(version)})"


def _first_for(releases: tuple[Version, ...], version: Version) -> Version:
    return next((each for each in releases if each[:2] >= version[:2]), releases[-1])


class ClientChange(NamedTuple):
    """A change in upstream etcd that can break a client that worked before.

    Attributes:
        name: A short name for summaries.
        feature: The feature without which no client is affected.
        effect: A sentence with the affected requests and their new behavior.
        releases: The first release of each minor version with the change, as for ``Fix``.
        reverted: The first release of each minor version that no longer has the change.
        is_emulated: False if pyetcd has the change even while it emulates an earlier version.
    """

    name: str
    feature: Feature
    effect: str
    releases: tuple[Version, ...]
    reverted: tuple[Version, ...] = ()
    is_emulated: bool = True

    def is_in(self, version: Version, is_pyetcd: bool = False) -> bool:
        if is_pyetcd and not self.is_emulated:
            return True
        is_reverted = self.reverted and version >= _first_for(self.reverted, version)
        return version >= _first_for(self.releases, version) and not is_reverted

    def describe_releases(self) -> str:
        since, until = (", ".join(".".join(map(str, v)) for v in each) for each in (self.releases, self.reverted))
        return f"{since}; reverted in {until}" if until else since

    def describe(self) -> str:
        return f"{self.effect} (since {self.describe_releases()})"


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

# A test keeps the table in docs/reference/etcd-versions.md equal to these rows.
CLIENT_CHANGES = (
    ClientChange(
        "tokens for discovery and leases",
        "auth",
        "MemberList, Alarm and all lease requests, including LeaseKeepAlive, fail without a valid token",
        RENEWAL_PERMISSIONS.releases,
    ),
    ClientChange(
        "maintenance permissions",
        "auth",
        "Status fails without a valid token, and MoveLeader and Downgrade need the root role",
        ((3, 4, 42), (3, 5, 28), (3, 6, 0)),
    ),
    ClientChange(
        "root for compactions and alarms",
        "auth",
        "Compact and changes to alarms need the root role",
        RENEWAL_PERMISSIONS.releases,
    ),
    ClientChange(
        "root for Status",
        "auth",
        "Status needs the root role",
        ((3, 4, 42), (3, 5, 28), (3, 6, 0)),
        reverted=((3, 5, 32), (3, 6, 12)),
    ),
    ClientChange(
        "root for discovery",
        "auth",
        "MemberList and listing alarms need the root role",
        RENEWAL_PERMISSIONS.releases,
        reverted=((3, 4, 43), (3, 5, 29), (3, 6, 10)),
    ),
    ClientChange(
        "lease permissions",
        "auth",
        "LeaseKeepAlive needs write access to the lease's keys, and LeaseLeases needs read access to all leased keys",
        RENEWAL_PERMISSIONS.releases,
    ),
    ClientChange(
        "LeaseTimeToLive permissions",
        "auth",
        "LeaseTimeToLive with the keys option needs read access to the lease's keys",
        ((3, 4, 26), (3, 5, 9)),
    ),
    ClientChange(
        "nested Txn permissions",
        "auth",
        "A nested Txn needs access to the keys that it uses",
        NESTED_PERMISSIONS.releases,
    ),
    ClientChange(
        "Txn put permissions",
        "auth",
        "A put in a Txn needs read access for prev_kv, and write access to the other keys of its lease",
        ((3, 4, 44), (3, 5, 30), (3, 6, 11)),
    ),
    ClientChange(
        "Watch permissions",
        "auth",
        "A Watch of all keys from a start key needs read access to that whole range",
        ((3, 5, 33), (3, 6, 14), (3, 7, 1)),
    ),
    ClientChange(
        "empty permission ranges",
        "auth",
        "RoleGrantPermission rejects an empty key range",
        ((3, 4, 25), (3, 5, 8)),
    ),
    ClientChange(
        "long passwords",
        "auth",
        "UserAdd and UserChangePassword reject a password of more than 72 bytes",
        ((3, 4, 28), (3, 5, 10)),  # These releases updated the bcrypt library.
    ),
    ClientChange(
        "JSON gateway errors",
        "gateway",
        "Errors of the JSON gateway have no 'error' text, and stream errors have 'code' instead of 'grpc_code'",
        ((3, 6, 0),),
    ),
    ClientChange(
        "JSON gateway requests",
        "gateway",
        "The JSON gateway rejects a null body, a field that appears twice, and bytes as an array of numbers",
        ((3, 6, 0),),
        is_emulated=False,
    ),
    ClientChange(
        "clients on peer URLs", "peer_urls", "Peer URLs do not serve gRPC clients", ((3, 6, 0),), is_emulated=False
    ),
    ClientChange("keys_only leases", "keys_only", "A Range with keys_only omits the keys' lease IDs", ((3, 7, 0),)),
    ClientChange(
        "SHA-1 certificates",
        "tls",
        "A client certificate that is signed with SHA-1 is rejected",
        ((3, 4, 25), (3, 5, 8)),  # These releases were the first to be built with Go 1.18 or later.
    ),
    ClientChange(
        "connection header", "headers", "A gRPC request with a 'connection' header fails", ((3, 4, 28), (3, 5, 10))
    ),
    ClientChange(
        "negative watch revisions",
        "watch",
        "A Watch from revision -1 is canceled",
        ((3, 4, 38), (3, 5, 24), (3, 6, 6)),
    ),
)
CHECK_ADVICE = (
    "To check an application, use 'pyetcd compat record' and 'pyetcd compat replay', and start the application with "
    "its production settings on a test server of the new version"
)


def crossed_changes(
    old: Collection[str], new: str, may_use: Callable[[Feature], bool], pyetcd: PyetcdSides = ""
) -> list[ClientChange]:
    """Return the changes that the version ``new`` has and that one of the versions ``old`` lacks.

    An unknown version crosses nothing. ``may_use`` says whether clients can be using a feature. It is called only for
    crossed changes, so it may send requests. ``pyetcd`` says which of the versions pyetcd emulates.
    """
    before, after = list(filter(None, map(parse_version, old))), parse_version(new)
    present = (each for each in CLIENT_CHANGES if after and each.is_in(after, bool(pyetcd)))
    crossed = (each for each in present if not all(each.is_in(version, pyetcd == "both") for version in before))
    return [each for each in crossed if may_use(each.feature)]


def describe_upgrade(old: Collection[str], new: str, changes: Collection[ClientChange]) -> str:
    """Return a warning with the affected requests and the way to check an application."""
    if (version := parse_version(new)) and not all(each.is_in(version) for each in changes):
        new = f"pyetcd's emulation of {new}"
    summary = f"moving from etcd {' and '.join(sorted(old))} to {new} can break clients"
    return ". ".join([summary, *(each.describe() for each in changes), CHECK_ADVICE])
