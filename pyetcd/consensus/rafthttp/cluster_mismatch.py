"""The log line for a request from a member of another cluster (docs/protocol/peers.md#headers-and-versions)."""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd.base.log_interface import LineLog
from pyetcd.consensus.rafthttp.headers import MIN_CLUSTER_VERSION, MemberIdentity

_REMEMBERED_SENDERS = 64
_LONGEST_VALUE = 64
_REMOTE_FIELDS = {
    "remote-peer-server-name": "x-server-from",
    "remote-peer-server-version": "x-server-version",
    "remote-peer-server-minimum-cluster-version": "x-min-cluster-version",
    "remote-peer-cluster-id": "x-etcd-cluster-id",
}


class MismatchLog:
    """Logs a cluster ID mismatch once per sender, because a rejected peer reconnects ten times a second."""

    def __init__(self, log: LineLog) -> None:
        self._log = log
        self._logged: set[tuple[str, ...]] = set()

    def rejected(self, identity: MemberIdentity, headers: Mapping[str, str]) -> None:
        """Log that the request with these headers was rejected because of its cluster ID."""
        remote = {field: headers.get(header, "")[:_LONGEST_VALUE] for field, header in _REMOTE_FIELDS.items()}
        sender = tuple(remote.values())
        if sender in self._logged:
            return
        if len(self._logged) >= _REMEMBERED_SENDERS:
            self._logged.clear()
        self._logged.add(sender)
        local = {
            "local-member-id": f"{identity.id:x}",
            "local-member-cluster-id": f"{identity.cluster_id:x}",
            "local-member-server-version": identity.version,
            "local-member-server-minimum-cluster-version": MIN_CLUSTER_VERSION,
        }
        self._log.warn("request cluster ID mismatch", local | remote)
