"""Lets a new member join a running cluster (docs/protocol/membership.md#joining).

If a member has run before and has lost its data, this module does not let it join again. Such a member has forgotten
its votes and the log entries that it acknowledged, so the cluster could lose writes.
"""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from pyetcd.cluster_version import FIRST_VERSION, ClusterVersion, parse_semver
from pyetcd.errors import ConfigError
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import Resolver, parse_initial_cluster, resolve_host, same_urls
from pyetcd.operations.config.peer_tls import peer_contexts
from pyetcd.operations.config.urls import Url
from pyetcd.server.joining.dns_and_peer_lookups import ConcurrentResolver, addresses, run_concurrently
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.transport.tls.client_contexts import ClientContexts

_REQUEST_TIMEOUT = 10.0
"""Timeout in seconds for each response."""
_PROBE_TIMEOUT = 1.0
"""Timeout in seconds for checking whether a cluster already exists.

The timeout is short and a missing response is not an error, because the other members may still be starting.
"""
REQUEST_ERRORS = (OSError, ValueError, LookupError, TypeError, http.client.HTTPException)
"""The exceptions that get_json() and the parsing of its result can raise."""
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
    context = peer_contexts(config)
    urls = sorted(str(url) for entry, urls in cluster.items() if entry != config.name for url in urls)
    found = next(
        filter(None, run_concurrently(partial(_fetch_members, url, context, _REQUEST_TIMEOUT) for url in urls)), None
    )
    if found is None:
        raise ConfigError(UNREACHABLE)
    cluster_id, members = found
    hosts = [url.hostname for urls in cluster.values() for url in urls]
    hosts += [urlsplit(url).hostname or "" for member in members for url in member.peer_urls]
    own = _match(config.name, cluster, members, ConcurrentResolver(hosts, resolve=resolve))
    _check_versions(config, [member for member in members if member is not own], context)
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
    context = peer_contexts(config)
    for _, running in filter(
        None, run_concurrently(partial(_fetch_members, url, context, _PROBE_TIMEOUT) for url in urls)
    ):
        for member in running:
            if member.id == own_id:
                _check_never_started(member, running)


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


def _fetch_members(url: str, context: ClientContexts, timeout: float) -> tuple[int, list[MemberInfo]] | None:
    """Request the cluster ID and the members from ``url``. Return None if there is no valid response."""
    try:
        headers, body = get_json(url, "/members", context, timeout)
        return int(headers["x-etcd-cluster-id"], 16), [MemberInfo.from_json(json.dumps(row).encode()) for row in body]
    except REQUEST_ERRORS:
        return None


def _check_versions(config: Config, members: Sequence[MemberInfo], context: ClientContexts) -> None:
    """Raise ConfigError if this server's version does not allow it to join the cluster, or if no peer responds.

    The cluster version must not be newer than this server's version. During a downgrade, this server must have the
    downgrade's target version.
    """
    own = parse_semver(config.release.version)
    versions = list(filter(None, run_concurrently(partial(_fetch_version, member, context) for member in members)))
    above = ClusterVersion(own.major, own.minor + 1)
    lowest, highest = (above, above) if _is_downgrading(members, context) else (FIRST_VERSION, own)
    if not versions or not all(lowest <= version <= highest for version in versions):
        raise ConfigError("incompatible with current running cluster")


def _fetch_version(member: MemberInfo, context: ClientContexts) -> ClusterVersion | None:
    """Return the cluster version that a member reports, or None if the member does not respond."""
    for url in member.peer_urls:
        try:
            return parse_semver(str(get_json(url, "/version", context, _REQUEST_TIMEOUT)[1]["etcdcluster"]))
        except REQUEST_ERRORS:
            continue
    return None


def _is_downgrading(members: Sequence[MemberInfo], context: ClientContexts) -> bool:
    """Return whether a downgrade is enabled, according to the first member that responds."""
    urls = [url for member in members for url in member.peer_urls]
    responses = run_concurrently(partial(_fetch_downgrade, url, context) for url in urls)
    return next((response for response in responses if response is not None), False)


def _fetch_downgrade(url: str, context: ClientContexts) -> bool | None:
    try:
        return bool(get_json(url, "/downgrade/enabled", context, _REQUEST_TIMEOUT)[1])
    except REQUEST_ERRORS:
        return None


def get_json(
    url: str, path: str, context: ClientContexts, timeout: float = _REQUEST_TIMEOUT, body: bytes | None = None
) -> tuple[Mapping[str, str], Any]:
    """Send a GET request, and return ``(headers, parsed JSON body)``. Header names are lowercase.

    This call blocks. ``timeout`` is in seconds, and applies separately to the name lookup, the connection and the
    response. If the request fails or the response is invalid, the exception is one of the types in REQUEST_ERRORS.
    """
    parts = urlsplit(url)
    kind = http.client.HTTPSConnection if parts.scheme == "https" else http.client.HTTPConnection
    connection = kind(parts.netloc, timeout=timeout)
    connection.sock = _connect(parts.hostname or "", connection.port, timeout)
    try:
        if parts.scheme == "https":
            connection.sock = context.current().wrap_socket(connection.sock, server_hostname=parts.hostname)
            context.verify_server(connection.sock)
        connection.request("GET", path, body)
        response = connection.getresponse()
        if response.status != 200:
            raise ConnectionError(f"{url}{path} returned HTTP status {response.status}")
        return {name.lower(): value for name, value in response.getheaders()}, json.load(response)
    finally:
        connection.close()


def _connect(host: str, port: int, timeout: float) -> socket.socket:
    """Connect to the first reachable address of ``host``.

    This function resolves the name itself, because the name lookup in http.client has no timeout.
    """
    failure: OSError = ConnectionError(f"no IP address found for {host}")
    for address in addresses(host, timeout):
        try:
            return socket.create_connection((address, port), timeout)
        except OSError as error:
            failure = error
    raise failure
