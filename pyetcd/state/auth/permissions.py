"""Manages the permissions in a role's record, and combines the permissions of a user's roles.

Access to [key, range_end) is checked against merged key intervals, with one set for reading and one for writing.
Adjacent or overlapping intervals from all roles are merged. A request may therefore span several permissions, as long
as they cover all of its keys (docs/protocol/auth.md#permission-of-keys).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import attrgetter
from typing import Any, Final

from pyetcd.errors import InvalidAuthManagement, PermissionNotGiven, PermissionNotGranted
from pyetcd.go_compat.sort import sort_like_go
from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.interval_tree import GrantTree

READ: Final = 0
WRITE: Final = 1
READWRITE: Final = 2
OPEN_END: Final = b"\0"
"""The range_end value that extends a range from its start key to the end of the keyspace."""

EVERYTHING: Final[Any] = authpb.Permission(permType=READWRITE, range_end=OPEN_END)  # type: ignore[arg-type]
"""The permission that RoleGet reports for the ``root`` role, which has no stored permissions."""

Interval = tuple[bytes, bytes | None]
"""The key range [start, end). The range has no upper bound if ``end`` is None."""


def interval(key: bytes, range_end: bytes) -> Interval:
    """Convert a key and a range_end to a half-open key interval (docs/protocol/kv.md#intervals-of-keys)."""
    if not range_end:
        return key, key + b"\0"
    return key, None if range_end == OPEN_END else range_end


def is_valid_permission(key: bytes, range_end: bytes) -> bool:
    """Return whether a key range can be granted.

    The key must not be empty. ``range_end`` must be empty (a single key), OPEN_END (no upper bound) or greater than the
    key.
    """
    return bool(key) and (not range_end or range_end == OPEN_END or key < range_end)


class RangeSet:
    """A set of disjoint, non-adjacent intervals in ascending order."""

    __slots__ = ("_ends", "_granted", "_starts", "_tree")

    def __init__(self, intervals: Iterable[Interval]) -> None:
        self._granted = tuple(intervals)  # in the order they were granted
        self._tree: GrantTree | None = None  # built on first use
        self._starts: list[bytes] = []
        self._ends: list[bytes | None] = []
        for start, end in sorted(self._granted, key=lambda each: each[0]):
            self._append(start, end)

    def _append(self, start: bytes, end: bytes | None) -> None:
        """Add an interval whose start is not before the start of the last interval.

        Overlapping intervals are merged.
        """
        if self._ends:
            last = self._ends[-1]
            if last is None or start <= last:
                if last is not None and (end is None or end > last):
                    self._ends[-1] = end
                return
        self._starts.append(start)
        self._ends.append(end)

    def covers(self, key: bytes, range_end: bytes) -> bool:
        """Return whether the set contains every key in the requested range."""
        if range_end and range_end <= key and range_end != OPEN_END:
            if self._tree is None:
                self._tree = GrantTree(self._granted)
            return self._tree.allows(key, range_end)
        index = bisect_right(self._starts, key) - 1
        if index < 0:
            return False
        limit = self._ends[index]
        if limit is None:
            return True
        if not range_end:
            return key < limit
        return range_end != OPEN_END and range_end <= limit

    def intervals(self) -> list[Interval]:
        """Return the merged intervals in ascending order."""
        return list(zip(self._starts, self._ends, strict=True))


class Permissions:
    """The combined permissions of all roles of one user.

    A user may have thousands of key ranges, so the ranges are merged only when they are first needed.
    """

    __slots__ = ("_granted", "_read", "_write", "is_root")

    def __init__(self, is_root: bool, permissions: Iterable[authpb.Permission]) -> None:
        """Combine the permissions of all roles. A permission of an unknown type allows nothing."""
        self._granted = [(each.permType, interval(each.key, each.range_end)) for each in permissions]
        self._read: RangeSet | None = None
        self._write: RangeSet | None = None
        self.is_root = is_root

    @property
    def read(self) -> RangeSet:
        if self._read is None:
            self._read = RangeSet([keys for kind, keys in self._granted if kind in (READ, READWRITE)])
        return self._read

    @property
    def write(self) -> RangeSet:
        if self._write is None:
            self._write = RangeSet([keys for kind, keys in self._granted if kind in (WRITE, READWRITE)])
        return self._write


# -- the permissions inside one role record (docs/protocol/auth.md#roles) ----------------------------------------------

_key: Final = attrgetter("key")


def check_grant(r: rpc.AuthRoleGrantPermissionRequest) -> None:
    """Validate the permission in a grant request, without looking up the role.

    Raises PermissionNotGiven if the request has no permission. Raises InvalidAuthManagement if the key is empty or the
    key range contains no keys.
    """
    if not r.HasField("perm"):
        raise PermissionNotGiven
    if not is_valid_permission(r.perm.key, r.perm.range_end):
        raise InvalidAuthManagement


def grant(role: authpb.Role, perm: authpb.Permission) -> None:
    """Add a permission to a role. If the role already has a permission on the same range, change its type instead.

    As in etcd, this function compares ``perm`` only with the role's first permission that has the same start key. A
    role can therefore end up with two permissions on the same range.
    """
    known = role.keyPermission
    at = bisect_left(known, perm.key, key=_key)
    if at < len(known) and known[at].key == perm.key and known[at].range_end == perm.range_end:
        known[at].permType = perm.permType
        return
    new = authpb.Permission(permType=perm.permType, key=perm.key, range_end=perm.range_end)
    if len({perm.key, *map(_key, known)}) > len(known):  # all start keys are distinct, so the order is unambiguous
        known.insert(at, new)
        return
    ordered = sorted_by_key([*known, new])
    del role.keyPermission[:]
    role.keyPermission.extend(ordered)


def revoke(role: authpb.Role, key: bytes, range_end: bytes) -> None:
    """Remove the role's permission on exactly this key range.

    Raises PermissionNotGranted if the role has no permission with this ``key`` and ``range_end``.
    """
    known = role.keyPermission
    found = [at for at, each in enumerate(known) if each.key == key and each.range_end == range_end]
    if not found:
        raise PermissionNotGranted
    for at in reversed(found):
        del known[at]


def sorted_by_key(rows: list[authpb.Permission]) -> list[authpb.Permission]:
    """Sort permissions by key with Go's algorithm, so that permissions with the same key are ordered as in etcd."""
    ranks = {key: rank for rank, key in enumerate(sorted({each.key for each in rows}))}
    pairs = [(ranks[each.key], index.to_bytes(4, "big")) for index, each in enumerate(rows)]
    for _ in sort_like_go(pairs):
        pass
    return [rows[int.from_bytes(index, "big")] for _, index in pairs]
