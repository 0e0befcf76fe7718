"""Fence the source of a promoted mirror when it responds again, so that there is only one primary."""

from contextlib import suppress

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, Log

from ...state.state_file import StateFile

ALARM = "/etcdserverpb.Maintenance/Alarm"
WATCHED = (
    "not fenced yet: this process fences the old cluster as soon as it responds. Once this process has exited, nothing "
    "does, so do not start the old members again"
)
FENCED = (
    "fenced: the old cluster has responded after the promotion, and its CORRUPT alarm now blocks all writes. It still "
    "serves outdated reads, so disconnect its clients. You can read the writes that the mirror lacks there"
)


def fence_returning_source(identity: ClusterIdentity, state_file: StateFile, log: Log) -> None:
    """Raise the CORRUPT alarm once. Unlike the other fences, it stops both root and deletions."""
    report, source = state_file.get("cutover", {}), identity.client
    # Without a fingerprint, any empty cluster would pass for the source.
    if report.get("old_cluster") != WATCHED or not identity.fingerprint:
        return
    for endpoint in source.all_endpoints:
        with suppress(*EXPECTED_ERRORS):  # The member is still lost, or belongs to another cluster.
            member = source.for_endpoint(endpoint)
            if member.unauthenticated_header() is None:
                continue
            identity.verify(endpoint)
            request = rpc.AlarmRequest(
                action=rpc.AlarmRequest.ACTIVATE, memberID=member.status().header.member_id, alarm=rpc.CORRUPT
            )
            member.call(ALARM, request, rpc.AlarmResponse.FromString)
            state_file.save(cutover={**report, "old_cluster": FENCED})
            log.warn(f"mirror: {FENCED}", endpoint=endpoint)
            return
