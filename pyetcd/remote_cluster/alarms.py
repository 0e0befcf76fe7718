"""Read a cluster's alarms from a member's status, because the Alarm RPC adds an entry to the Raft log."""

from __future__ import annotations

from .client import ClusterClient

ALARMS = ("CORRUPT", "NOSPACE")


def active_alarms(source: ClusterClient) -> list[str]:
    """Return the names of the active alarms. Raises grpc.RpcError or SourceError."""
    errors = source.status().errors
    return [alarm for alarm in ALARMS if any(alarm in error for error in errors)]
