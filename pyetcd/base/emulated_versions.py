"""The client-visible behavior of etcd versions before 3.7. The flag ``--compat-release`` emulates this behavior.

To find the differences, ``tests/compat/releases.py`` replays test cases against each earlier etcd version and compares
the responses with those of etcd 3.7.1. docs/reference/etcd-versions.md lists what is emulated.

The emulation adds almost no cost to a request. The member looks up its ``Release`` once, at startup. An operation that
differs between versions then checks at most one attribute of that object.
"""

from __future__ import annotations

from typing import NamedTuple

RANGE_STREAM = b"/etcdserverpb.KV/RangeStream"


class Release(NamedTuple):
    """One etcd version, and the ways in which its behavior differs from etcd 3.7.

    The defaults of the fields describe etcd 3.7.
    """

    version: str
    missing_rpcs: frozenset[bytes] = frozenset()
    """Paths of the RPCs that this version lacks. They fail with Unimplemented."""
    keys_only_shows_lease: bool = False
    """Whether a keys_only read returns each key's lease ID.

    etcd 3.7 omits the ID, because it serves such a read from its index, which does not store leases.
    """
    auth_status_needs_root: bool = False
    short_status: bool = False
    """Whether the Status response omits the fields storageVersion, dbSizeQuota and downgradeInfo."""
    omits_hash_revision: bool = False
    """Whether the HashKV response omits the field hash_revision."""
    unversioned_storage: bool = False
    """Whether /version and the Snapshot responses omit the storage version."""
    bare_maintenance_errors: bool = False
    """Whether Hash, HashKV, Snapshot and Defragment fail with status Unknown and the store's own error message."""
    root_without_permissions: bool = False
    """Whether RoleGet returns no permissions for the ``root`` role unless some were granted."""
    v1_gateway_errors: bool = False
    """Whether the JSON gateway writes errors in the format of grpc-gateway v1."""

    @property
    def cluster_version(self) -> str:
        """The cluster version that this etcd version reports. For example, etcd 3.6.14 reports ``3.6.0``."""
        return self.version.rpartition(".")[0] + ".0"


RELEASES = {
    "3.7": Release("3.7.1"),
    "3.6": Release(
        "3.6.14",
        missing_rpcs=frozenset({RANGE_STREAM}),
        keys_only_shows_lease=True,
        auth_status_needs_root=True,
    ),
    "3.5": Release(
        "3.5.33",
        missing_rpcs=frozenset({RANGE_STREAM}),
        keys_only_shows_lease=True,
        auth_status_needs_root=True,
        short_status=True,
        omits_hash_revision=True,
        unversioned_storage=True,
        bare_maintenance_errors=True,
        root_without_permissions=True,
        v1_gateway_errors=True,
    ),
}
CURRENT = RELEASES["3.7"]
