"""Check a cluster's status to see whether it can accept writes. A full, corrupt or leaderless cluster cannot."""

from __future__ import annotations

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, is_unimplemented
from pyetcd.remote_cluster.error_tracker import describe_error

from ..errors import MigrateError
from ..mirror_interface import FencedMember
from .migration_lock import Claim, lock_held_message

ALARMS = {
    "NOSPACE": "is full (NOSPACE alarm): delete keys, compact, defragment, and then run 'etcdctl alarm disarm'",
    "CORRUPT": "is corrupt (CORRUPT alarm): its members have different data",
}


TRANSIENT_PREFIXES = ("has no leader", "does not respond", "did not report")
"""The message prefixes of problems that may be transient."""


class Health:
    """The problems that prevented either cluster from accepting writes at the last poll.

    ``there`` has the problems of the other cluster, and ``here`` has the problems of this member.

    ``claimed`` names another migration that has claimed the source, or is empty.
    """

    def __init__(self, source: ClusterClient, member: FencedMember, claim: Claim) -> None:
        self.source = source
        self.member = member
        self.there: list[str] = []
        self.here: list[str] = []
        self.claimed = ""
        self._claim = claim

    def poll(self) -> None:
        """Poll the other cluster and this member once, without waiting for an unreachable cluster."""
        self.here = find_problems(self.member.status())
        found = self._claim.find_other_holder(self.member)
        self.claimed = lock_held_message(found) if found else ""
        try:
            self.there = find_problems(self.source.only(self.source.endpoint).status())
        except grpc.RpcError as error:
            self.there = [] if is_unimplemented(error) else [f"did not report its status: {describe_error(error)}"]
        except MigrateError as error:
            self.there = [f"does not respond: {error}"]


def find_problems(status: rpc.StatusResponse) -> list[str]:
    """Return the reasons why the member with this status cannot accept writes, if there are any."""
    found = [text for alarm, text in ALARMS.items() if any(alarm in error for error in status.errors)]
    if any("no leader" in error for error in status.errors):
        found.append("has no leader")
    if 0 < status.dbSizeQuota <= status.dbSize and not found:
        found.append(f"is full: its database has {status.dbSize} bytes, and its quota is {status.dbSizeQuota} bytes")
    return found
