"""The mirror's fields in the status and in the summary of a migration."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc

from ...mirror_interface import MirrorMember
from ...state.states import PRIMARY_STATES, State
from .replication_direction import Replication


def mirror_fields(replication: Replication, state: State) -> Iterator[tuple[str, Any]]:
    lag, reverse = replication.replicator.lag, replication.reverse
    if lag is not None and state not in PRIMARY_STATES:
        yield "revision", lag.mirror_revision
        yield "source_revision", lag.source_revision
        yield "lag_revisions", lag.revisions
        yield "lag_seconds", round(lag.seconds, 3)
        yield "lag_trend", lag.trend
        yield "transactions", lag.transactions
        yield "synced_at", max(replication.health.synced_at, replication.state_file.get("synced_at", 0.0)) or None
    yield "leases", replication.member.lease_count
    yield "reverse", reverse.status(reverse.lag) if reverse is not None and state is State.REVERSING else None


def summarize_data(member: MirrorMember) -> dict[str, Any]:
    """Return a summary of the member's data for JSON output.

    The summary has the numbers of keys, leases and users, the database size, the revision, and whether authentication
    is enabled.
    """
    everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
    auth = member.auth()
    return {
        "keys": rpc.RangeResponse.FromString(member.range(everything)).count,
        "bytes": member.status().dbSize,
        "revision": member.revision,
        "leases": member.lease_count,
        "users": len(auth.users),
        "auth_enabled": auth.enabled,
    }
