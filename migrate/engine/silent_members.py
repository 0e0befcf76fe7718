"""Find the members of a destination at which an abandoned write can still arrive."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress

from pyetcd.grpc_client.sockets import open_socket
from pyetcd.remote_cluster.client import IDENTITY_TIMEOUT_SECONDS, ClusterClient
from pyetcd.remote_cluster.errors import ClusterUnavailable
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS

from ..source.membership import read_members
from .abandoned_writes import AbandonedWrites, Recipient

ARRIVAL_SECONDS = 2.0  # A member that responds again gets this time to apply the requests that were waiting for it.
ACCEPT_UNANSWERED = "To switch despite this risk, pass --accept-unanswered-writes"


def poll_silent_members(cluster: ClusterClient, abandoned: AbandonedWrites) -> None:
    """Release each recipient that responds, has exited or was removed. Without such recipients, nothing is sent."""
    for recipient in list(abandoned.unanswered):
        asked_at = time.monotonic()
        if _responds_or_has_exited(cluster, recipient.url) or _is_removed(cluster, recipient.member):
            abandoned.release(recipient, asked_at)


def wait_for_late_writes(cluster: ClusterClient, abandoned: AbandonedWrites, check: Callable[[], object]) -> list[str]:
    """Let abandoned writes arrive before the next audit. Return a message for each member that is still unreachable."""
    poll_silent_members(cluster, abandoned)
    while time.monotonic() < abandoned.returned_at + ARRIVAL_SECONDS:
        check()
        time.sleep(0.02)
    return describe_silent_members(abandoned)


def describe_silent_members(abandoned: AbandonedWrites) -> list[str]:
    return [_describe(each) for each in list(abandoned.unanswered)]


def _describe(recipient: Recipient) -> str:
    return (
        f"the member {recipient.member:x} at {recipient.url} is unreachable and has unanswered writes, which could "
        "bring back deleted keys if they arrive after the switch. Restore the connection. If the machine is dead, run "
        f"'etcdctl member remove {recipient.member:x}' against another member of its cluster"
    )


def _responds_or_has_exited(cluster: ClusterClient, url: str) -> bool:
    if not (endpoint := cluster.add_address(url)):
        return False
    try:
        cluster.for_endpoint(endpoint).require_response(IDENTITY_TIMEOUT_SECONDS)
    except ClusterUnavailable:
        return _refuses_connections(cluster, url)
    return True


def _refuses_connections(cluster: ClusterClient, url: str) -> bool:
    try:
        open_socket(cluster.access.parse_endpoints([url])[0], None, 1.0).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError | FileNotFoundError)
    return False


def _is_removed(cluster: ClusterClient, member: int) -> bool:
    with suppress(*EXPECTED_ERRORS):
        ids = {each["id"] for each in read_members(cluster)} - {0}  # etcd's gRPC proxy lists itself without an ID.
        return bool(ids) and member not in ids
    return False
