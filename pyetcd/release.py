"""The differences of the releases before 3.7, seen from a client: the one table behind ``--compat-release``.

Each difference was seen on official etcd of that release, by replaying the cases recorded from 3.7.1 on it
(``tests/compat/releases.py`` compares; docs/reference/etcd-versions.md lists what is emulated).  The table
is read when the member is built; a running server reads at most one attribute, and only where releases differ.
"""

from __future__ import annotations

from typing import NamedTuple

RANGE_STREAM = b"/etcdserverpb.KV/RangeStream"


class Release(NamedTuple):
    """One release: its ``version``, and its differences, which are all False or empty in 3.7."""

    version: str
    absent: frozenset[bytes] = frozenset()
    """Paths of RPCs that the release does not know: it answers Unimplemented."""
    keys_only_shows_lease: bool = False
    """keys_only was answered from whole records; 3.7 answers it from its index, which knows no leases."""
    auth_status_needs_root: bool = False
    short_status: bool = False
    """Status has no storageVersion, dbSizeQuota and downgradeInfo."""
    plain_hash: bool = False
    """HashKV has no hash_revision."""
    unversioned_storage: bool = False
    """Neither /version nor a snapshot's messages say the version of the storage."""
    bare_maintenance_errors: bool = False
    """Hash, HashKV, Snapshot and Defragment refuse with Unknown and the text of the store's own error."""
    root_without_permissions: bool = False
    """RoleGet shows no permission of the role root unless some were granted."""

    @property
    def cluster_version(self) -> str:
        """The cluster version of the release: ``3.6.0`` for 3.6.14."""
        return self.version.rpartition(".")[0] + ".0"


RELEASES = {
    "3.7": Release("3.7.1"),
    "3.6": Release(
        "3.6.14",
        absent=frozenset({RANGE_STREAM}),
        keys_only_shows_lease=True,
        auth_status_needs_root=True,
    ),
    "3.5": Release(
        "3.5.33",
        absent=frozenset({RANGE_STREAM}),
        keys_only_shows_lease=True,
        auth_status_needs_root=True,
        short_status=True,
        plain_hash=True,
        unversioned_storage=True,
        bare_maintenance_errors=True,
        root_without_permissions=True,
    ),
}
CURRENT = RELEASES["3.7"]
