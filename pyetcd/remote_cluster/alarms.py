"""Read a cluster's alarms without writing to the cluster.

The Alarm RPC adds an entry to the Raft log even if it only lists alarms, so this module uses the Status RPC instead.
"""

from __future__ import annotations

from .client import ClusterClient

ALARMS = ("CORRUPT", "NOSPACE")


def active_alarms(source: ClusterClient) -> list[str]:
    """Return the names of the active alarms. Raises grpc.RpcError or ClusterError."""
    errors = source.status().errors
    return [alarm for alarm in ALARMS if any(alarm in error for error in errors)]
