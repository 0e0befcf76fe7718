"""The interface for checking, before each request, that an endpoint still belongs to the intended cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from pyetcd.pb import rpc_pb2 as rpc

READS = frozenset(
    f"/etcdserverpb.{name}"
    for name in (
        *("KV/Range", "Watch/Watch", "Lease/LeaseLeases", "Lease/LeaseTimeToLive"),
        *("Maintenance/HashKV", "Maintenance/Status", "Maintenance/Snapshot", "Cluster/MemberList"),
        *("Auth/AuthStatus", "Auth/UserList", "Auth/UserGet", "Auth/RoleList", "Auth/RoleGet"),
    )
)
"""The read-only RPCs. Any other request is sent only after the cluster's identity has been checked again."""
EXPIRING_RPCS = frozenset(("/etcdserverpb.Lease/LeaseGrant", "/etcdserverpb.Lease/LeaseKeepAlive"))
"""The RPCs whose effect expires automatically."""


class IdentityCheck(Protocol):
    """The interface for verifying that an endpoint belongs to the intended cluster. See cluster_identity.py."""

    def is_verified(self, endpoint: str) -> bool:
        """Return whether ``endpoint`` has already been verified to belong to the intended cluster.

        For a verified endpoint, ``check_request()`` skips the slow, full verification.
        """

    def check_request(self, endpoint: str, path: str) -> None:
        """Check that the RPC ``path`` may be sent to ``endpoint``.

        Raises WrongCluster if the endpoint belongs to a different cluster or its identity cannot be verified. Raises
        grpc.RpcError or ClusterUnavailable if the cluster cannot be queried.
        """

    def check_still_same(self, endpoint: str = "") -> None:
        """Check that ``endpoint`` (by default, the endpoint in use) still belongs to the cluster verified earlier.

        Raises WrongCluster if the endpoint belongs to a different cluster or its identity cannot be verified. Raises
        grpc.RpcError or ClusterUnavailable if the cluster cannot be queried.
        """

    def mark_unverified(self, endpoint: str = "") -> None:
        """Mark ``endpoint`` as unverified, because a different cluster may now use its address.

        If ``endpoint`` is empty, all endpoints are marked.
        """

    def discover_members(self, advertised: Mapping[str, int]) -> None:
        """Let the client fail over to the URLs that prove to lead to the members with these IDs."""

    def txn_guard(self) -> rpc.Compare | None:
        """Return a transaction condition that is true only in the expected cluster.

        Return None if the transaction may be sent to any cluster.
        """

    def record_guard_failure(self) -> None:
        """Record that the comparison from ``txn_guard()`` was false, so the cluster must be verified again."""

    def record_write(self, operations: Sequence[rpc.RequestOp], revision: int) -> None:
        """Record a transaction that this process has committed."""

    def check_connection(self, cluster: Any) -> None:
        """Raise WrongCluster if the ClusterClient of a new connection reaches another cluster."""

    def stay_recognizable(self) -> None:
        """If the keys that identify the cluster are deleted, find others before a compaction removes their history."""

    def record_event(self, event: Any) -> None:
        """Remember the key and mod revision of a watch event (mvccpb.Event), to recognize the cluster later."""

    def record_changes(self, changes: dict[bytes, int]) -> None:
        """Remember some keys and their mod revisions, to recognize the cluster later.

        ``changes`` maps keys to mod revisions. The caller takes these values from a copy of the cluster's data.
        """

    def as_dict(self) -> dict[str, Any]:
        """Return the cluster's identity as a JSON-compatible dictionary, for the caller to save across restarts."""


class NoIdentityCheck:
    """An identity check that accepts any cluster.

    A ClusterClient uses this check by default, until a ClusterIdentity is attached to the client.
    """

    def is_verified(self, endpoint: str) -> bool:
        return True

    def check_request(self, endpoint: str, path: str) -> None: ...

    def check_still_same(self, endpoint: str = "") -> None: ...

    def mark_unverified(self, endpoint: str = "") -> None: ...

    def txn_guard(self) -> rpc.Compare | None:
        return None

    def discover_members(self, advertised: Mapping[str, int]) -> None: ...

    def record_guard_failure(self) -> None: ...

    def record_write(self, operations: Sequence[rpc.RequestOp], revision: int) -> None: ...

    def check_connection(self, cluster: Any) -> None: ...

    def stay_recognizable(self) -> None: ...

    def record_event(self, event: Any) -> None: ...

    def record_changes(self, changes: dict[bytes, int]) -> None: ...

    def as_dict(self) -> dict[str, Any]:
        return {}
