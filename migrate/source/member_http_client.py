"""Query a member over HTTP for its time, its command line, its members, and (if it leads) its Raft followers."""

from __future__ import annotations

import json
import time
from contextlib import suppress
from email.utils import parsedate_to_datetime
from typing import Any

from pyetcd.grpc_client.https import GetResponse
from pyetcd.remote_cluster.connection_settings import AccessSettings
from pyetcd.remote_cluster.errors import ClusterError
from pyetcd.remote_cluster.metrics import samples


def clock_offset(url: str, access: AccessSettings) -> float | None:
    """Return how many seconds a member's clock is ahead of this machine's clock, or None if that is unknown.

    The result is accurate to within half a second.
    """
    before = time.time()
    response = _get(url, "/version", access)
    after = time.time()
    if response is None or not response.date:
        return None
    return parsedate_to_datetime(response.date).timestamp() + 0.5 - (before + after) / 2


def fetch_argv(url: str, access: AccessSettings) -> list[str]:
    """Return a member's command line, or an empty list if the member does not report it."""
    found = _debug_vars(url, access).get("cmdline")
    return [str(each) for each in found] if isinstance(found, list) else []


def raft_members(url: str, access: AccessSettings) -> frozenset[int]:
    """Ask the leader at ``url`` for the IDs of all members of its Raft group, including the leader itself.

    The result is empty if the leader does not report the IDs.
    """
    raft = _debug_vars(url, access).get("raft.status")
    progress = raft.get("progress") if isinstance(raft, dict) else None
    return frozenset(int(id, 16) for id in progress) if isinstance(progress, dict) else frozenset()


def listed_members(peer_url: str, access: AccessSettings) -> dict[int, bool]:
    """Return whether each member in a peer's own list is a learner. The result is empty if the list is unavailable."""
    with suppress(ClusterError, ValueError, TypeError, KeyError):
        if response := _get(peer_url, "/members", access):
            return {each["id"]: bool(each.get("isLearner")) for each in json.loads(response.body)}
    return {}


def known_member_ids(url: str, access: AccessSettings) -> set[int]:
    """Return the member IDs in the metrics of a pyetcd member, or nothing for another server."""
    response = _get(url, "/metrics", access)
    page = response.body if response and b"\npyetcd_" in response.body else None
    return {int(each.labels["Remote"], 16) for each in samples(page, "etcd_network_known_peers") if each.value}


def _debug_vars(url: str, access: AccessSettings) -> dict[str, Any]:
    """Return the variables from a member's /debug/vars, or an empty dictionary if they are unavailable."""
    response = _get(url, "/debug/vars", access)
    try:
        found = json.loads(response.body) if response else None
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def _get(url: str, path: str, access: AccessSettings) -> GetResponse | None:
    return access.http_get(access.parse_endpoints([url])[0], path)
