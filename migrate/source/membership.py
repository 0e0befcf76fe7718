"""Remember the members of the source, because a forced cutover must find them after the --from URLs have failed."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from urllib.parse import urlsplit

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, normalize_endpoint
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker
from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ..errors import MigrateError
from ..state.state_file import StateFile
from ..state.states import Membership, SourceMember
from .failover import prepare_failover

DISCOVERY_SECONDS = 10.0
MEMBER_LIST = "/etcdserverpb.Cluster/MemberList"
WILDCARDS = ("0.0.0.0", "::")
THIS_MACHINE = ("localhost", "127.0.0.1", "::1", *WILDCARDS)


def list_members(source: ClusterClient) -> list[rpc.Member]:
    """Return the member list, or an empty list if the source rejects the request. Raises ClusterUnavailable."""
    try:
        return list(source.call(MEMBER_LIST, rpc.MemberListRequest(), rpc.MemberListResponse.FromString).members)
    except grpc.RpcError:
        return []


def read_members(source: ClusterClient) -> list[SourceMember]:
    """Return the members of the source, with URLs that are meaningful on this machine."""
    found = []
    for each in list_members(source):
        hosts = map(host_of, (*each.peerURLs, *each.clientURLs, source.endpoint))
        host = next((host for host in hosts if host and host not in THIS_MACHINE), "")
        clients, peers = _on_host(each.clientURLs, host), _on_host(each.peerURLs, host)
        found.append(SourceMember(id=each.ID, is_learner=each.isLearner, client_urls=clients, peer_urls=peers))
    return found


def _on_host(urls: Iterable[str], host: str) -> list[str]:
    """Replace "localhost" in the URLs with ``host``, because that name means the member's machine."""
    literal = f"[{host}]" if ":" in host else host
    return [
        f"{urlsplit(url).scheme}://{literal}:{urlsplit(url).port}" if host and host_of(url) in THIS_MACHINE else url
        for url in filter(address_of, urls)
    ]


def save_membership(source: ClusterClient, state_file: StateFile, endpoints: Sequence[str]) -> None:
    """Save the source's member list if it has changed, and let the client fail over to those members."""
    known = state_file.get("membership", {})
    current = Membership(endpoints=list(endpoints), members=read_members(source) or known.get("members", []))
    if current != known:
        source.identity.check_still_same()
        state_file.save(membership=current)
    prepare_failover(source, state_file, current["members"])


def member_discovery(cluster: ClusterClient, state_file: StateFile, errors: ErrorTracker) -> SupervisedThread:
    """Return an unstarted thread that lets ``cluster`` fail over to its other members."""

    def discover() -> None:
        with suppress(*EXPECTED_ERRORS):  # Replication reports the same failures.
            prepare_failover(cluster, state_file, read_members(cluster))

    name = f"finding the members of the {state_file.side}"
    return SupervisedThread(name, discover, errors, interval=DISCOVERY_SECONDS)


def known_endpoints(state_file: StateFile) -> list[str]:
    """Return the --from URLs of the copy and of the last run."""
    first = state_file.get("source")
    return [*(first if isinstance(first, list) else ()), *state_file.get("membership", {}).get("endpoints", ())]


def known_members(state_file: StateFile) -> list[SourceMember]:
    return list(state_file.get("membership", {}).get("members", ()))


def host_of(url: str) -> str:
    """Return the host of an endpoint, or "" for a Unix socket or an invalid URL."""
    address = address_of(url)
    return "" if address.startswith("unix:") else address.rpartition(":")[0].strip("[]")


def address_of(url: str) -> str:
    """Return ``host:port`` or ``unix:path`` in a form that can be compared, or "" for an invalid URL."""
    try:
        address = normalize_endpoint(url)
    except MigrateError:
        return ""
    host, _, port = address.rpartition(":")
    return f"127.0.0.1:{port}" if host == "localhost" else address
