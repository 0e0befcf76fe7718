"""Lets a new member join a running cluster (docs/protocol/membership.md#joining).

If a member has run before and has lost its data, this module does not let it join again. Such a member has forgotten
its votes and the log entries that it acknowledged, so the cluster could lose writes.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

from pyetcd.base.cluster_version import FIRST_VERSION, OLDEST_PEER, ClusterVersion, parse_semver
from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.errors import ConfigError
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import Resolver, parse_initial_cluster, resolve_host, same_urls
from pyetcd.operations.config.urls import Url
from pyetcd.server.datadir.import_limits import OLD_PEER_ADVICE
from pyetcd.server.joining.dns_and_peer_lookups import ConcurrentResolver
from pyetcd.server.joining.startup_requests import startup_requests
from pyetcd.state.cluster.membership import MemberInfo

_REQUEST_TIMEOUT = 10.0
"""Timeout in seconds for each response."""
_PROBE_TIMEOUT = 1.0
"""Timeout in seconds for checking whether a cluster already exists.

The timeout is short and a missing response is not an error, because the other members may still be starting.
"""
UNREACHABLE = "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"


class JoinInfo(NamedTuple):
    """What a new member learns when it joins a running cluster: its own ID, the cluster ID and the member list."""

    own_id: int
    cluster_id: int
    members: list[MemberInfo]


def fetch_join_info(config: Config, resolve: Resolver = resolve_host) -> JoinInfo:
    """Ask the members in --initial-cluster for this member's ID, the cluster ID and the member list.

    This call blocks. Raises ConfigError if no member responds, or if this member cannot join the cluster.
    """
    cluster = parse_initial_cluster(config.initial_cluster)
    if config.name not in cluster:
        raise ConfigError(f'couldn\'t find local name "{config.name}" in the initial cluster configuration')
    urls = sorted(str(url) for entry, urls in cluster.items() if entry != config.name for url in urls)
    with startup_requests(config, _REQUEST_TIMEOUT) as requests:
        responses = requests.get(([url] for url in urls), "/members", parse_members)
        found = next((each for each in responses if each[1]), None)
    if found is None:
        raise ConfigError(UNREACHABLE)
    cluster_id, members = found
    hosts = [url.hostname for urls in cluster.values() for url in urls]
    hosts += [urlsplit(url).hostname or "" for member in members for url in member.peer_urls]
    own = _match(config.name, cluster, members, ConcurrentResolver(hosts, resolve=resolve))
    _check_versions(config, [member for member in members if member is not own], cluster_id)
    if has_old_peer(config, [member for member in members if member is not own]):
        raise ConfigError(f"cannot join a cluster with members older than etcd {OLDEST_PEER.short}. {OLD_PEER_ADVICE}")
    _check_never_started(own, members)
    if (learners := sum(member.is_learner for member in members)) > config.max_learners:
        raise ConfigError(  # this member would refuse an addition in the log that the other members have applied
            f"membership: too many learner members in cluster: the cluster has {learners}, but --max-learners is "
            f"{config.max_learners}. Set --max-learners to the same value as on the other members"
        )
    return JoinInfo(own.id, cluster_id, members)


def check_not_bootstrapped(config: Config, own_id: int, members: Sequence[MemberInfo]) -> None:
    """Raise ConfigError if the other members report that this member has already run in their cluster.

    This function blocks while it queries the other members.
    """
    urls = sorted(url for member in members if member.id != own_id for url in member.peer_urls)
    if not urls:
        return
    with startup_requests(config, _PROBE_TIMEOUT) as requests:
        for _, running in requests.get(([url] for url in urls), "/members", parse_members):
            for member in running:
                if member.id == own_id:
                    _check_never_started(member, running)


def fetch_member_lists(config: Config, peers: Sequence[MemberInfo], cluster_id: int) -> list[list[MemberInfo]]:
    """Return the member lists of those ``peers`` that are running. This call blocks."""
    with startup_requests(config, _PROBE_TIMEOUT) as requests:
        responses = requests.get([each.peer_urls for each in peers], "/members", parse_members)
        return [members for id, members in responses if id == cluster_id]


def has_old_peer(config: Config, peers: Sequence[MemberInfo]) -> bool:
    """Return whether one of the running ``peers`` is too old for a pyetcd member. This call blocks."""
    with startup_requests(config, _PROBE_TIMEOUT) as requests:
        versions = requests.get([each.peer_urls for each in peers], "/version", _parse_server_version)
        return any(version < OLDEST_PEER for version in versions)


def _check_never_started(own: MemberInfo, members: Sequence[MemberInfo]) -> None:
    if own.client_urls:
        others = ",".join(url for member in members if member.id != own.id for url in member.client_urls)
        etcdctl = f"etcdctl --endpoints={others} member"
        raise ConfigError(
            f"member {own.id:x} has already been bootstrapped, but its data is missing. Restore the data directory, or "
            f"replace the member: run `{etcdctl} remove {own.id:x}`, then run `{etcdctl} add {own.name} "
            f"--peer-urls={','.join(own.peer_urls)}`, and then start the member with --initial-cluster-state=existing"
        )


def _match(
    name: str, cluster: Mapping[str, Sequence[Url]], members: Sequence[MemberInfo], resolve: Resolver
) -> MemberInfo:
    """Return the cluster member whose peer URLs match the --initial-cluster entry for ``name``.

    Raises ConfigError unless --initial-cluster lists exactly the current members of the cluster.
    """
    if len(cluster) != len(members):
        raise ConfigError("error validating peerURLs: member count is unequal")
    left = dict(cluster)
    own: MemberInfo | None = None
    for member in members:
        found = next((entry for entry, urls in left.items() if same_urls(urls, member.peer_urls, resolve)), None)
        if found is None:
            urls = " ".join(member.peer_urls)
            raise ConfigError(
                f"error validating peerURLs: PeerURLs: no match found for existing member ({member.id:x}, [{urls}])"
            )
        del left[found]
        if found == name:
            own = member
    assert own is not None
    return own


def parse_members(response: HTTPResponse) -> tuple[int, list[MemberInfo]]:
    """Return the cluster ID and the members from a response to ``/members``."""
    rows = response.json() or ()  # An etcd member that has restarted before its first snapshot sends null.
    members = [MemberInfo.from_json(json.dumps(row).encode()) for row in rows]
    return int(response.headers["x-etcd-cluster-id"], 16), members


def _check_versions(config: Config, members: Sequence[MemberInfo], cluster_id: int) -> None:
    """Raise ConfigError if this server's version does not allow it to join the cluster, or if no peer responds.

    The cluster version must not be newer than this server's version. During a downgrade, this server must have the
    downgrade's target version.
    """
    own = parse_semver(config.release.version)
    peers = [member.peer_urls for member in members]
    with startup_requests(config, _REQUEST_TIMEOUT, cluster_id) as requests:
        versions = list(requests.get(peers, "/version", _parse_cluster_version))
        is_downgrading = next(requests.get(peers, "/downgrade/enabled", HTTPResponse.json), False)
    if any(FIRST_VERSION < version < OLDEST_PEER for version in versions):
        raise ConfigError(f"cannot join a cluster of version {min(versions).short}. {OLD_PEER_ADVICE}")
    above = ClusterVersion(own.major, own.minor + 1)
    lowest, highest = (above, above) if is_downgrading else (FIRST_VERSION, own)
    if not versions or not all(lowest <= version <= highest for version in versions):
        raise ConfigError("incompatible with current running cluster")


def _parse_server_version(response: HTTPResponse) -> ClusterVersion:
    return parse_semver(str(response.json()["etcdserver"]))


def _parse_cluster_version(response: HTTPResponse) -> ClusterVersion:
    return parse_semver(str(response.json()["etcdcluster"]))
