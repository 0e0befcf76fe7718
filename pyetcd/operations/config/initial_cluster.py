"""Parses --initial-cluster, checks it against this member's settings, and computes member and cluster IDs.

For how the IDs are computed, see docs/protocol/membership.md#identity.
"""

from __future__ import annotations

import hashlib
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence

from pyetcd.errors import BadMemberURLs, ConfigError
from pyetcd.go_compat.flag_values import ValueSyntaxError
from pyetcd.go_compat.quote import quote
from pyetcd.operations.config.urls import Url, parse_urls
from pyetcd.state.cluster.membership import MemberInfo

ClusterUrls = dict[str, tuple[Url, ...]]
"""Peer URLs by member name."""


def member_id(peer_urls: Iterable[str], token: str) -> int:
    """Return the ID of a member of the initial cluster.

    The ID is a hash of only the member's sorted peer URLs and the cluster token.
    """
    return _hash_to_id("".join(sorted(peer_urls)).encode() + token.encode())


def added_member_id(peer_urls: Iterable[str], unix_seconds: int) -> int:
    """Return the ID of a member that is added to a running cluster.

    The ID is a hash of the member's peer URLs and the current time, ``unix_seconds``.
    """
    return _hash_to_id("".join(sorted(peer_urls)).encode() + str(unix_seconds).encode())


def added_member(peer_urls: Iterable[str], is_learner: bool, unix_seconds: int) -> MemberInfo:
    """Return the MemberInfo for a member that is being added to a running cluster.

    The peer URLs are sorted and normalized as in etcd. Raises BadMemberURLs if a URL is invalid.
    """
    try:
        urls = tuple(map(str, parse_urls(peer_urls)))
    except ValueSyntaxError:
        raise BadMemberURLs from None
    if not urls:
        raise BadMemberURLs
    return MemberInfo(added_member_id(urls, unix_seconds), urls, is_learner=is_learner)


def cluster_id(member_ids: Iterable[int]) -> int:
    """Return the cluster ID, which is a hash of the IDs of the initial members."""
    return _hash_to_id(b"".join(identity.to_bytes(8, "big") for identity in sorted(member_ids)))


def _hash_to_id(data: bytes) -> int:
    # SHA-1 is not used for security. It is part of the data format.
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")


def format_id(identity: int) -> str:
    """Format an ID as logs and etcdctl's tables show it: in hexadecimal without leading zeros."""
    return f"{identity:x}"


def parse_initial_cluster(text: str) -> ClusterUrls:
    """Parse the value of --initial-cluster, and return a mapping from each member's name to its peer URLs.

    The value has the form ``name=url,name=url``, and a name may be repeated. If a URL is invalid, this function raises
    ConfigError with etcd's message.
    """
    texts: dict[str, list[str]] = {}
    for part in text.split(","):
        if part:
            name, _, url = part.partition("=")
            texts.setdefault(name, []).append(url)
    try:
        return {name: parse_urls(urls) for name, urls in texts.items()}
    except ValueSyntaxError as error:
        raise ConfigError(f"error setting up initial cluster: {error}") from None


def format_initial_cluster(cluster: Mapping[str, Sequence[Url]]) -> str:
    return ",".join(sorted(f"{name}={url}" for name, urls in cluster.items() for url in urls))


def single_node_cluster(name: str, peer_urls: Sequence[Url]) -> str:
    """Return the --initial-cluster value for a cluster whose only member has this name and these peer URLs."""
    return ",".join(f"{name or 'default'}={url}" for url in peer_urls)


def bootstrap_ids(cluster: Mapping[str, Sequence[Url]], token: str) -> tuple[dict[str, int], int]:
    """Compute the IDs of a new cluster, and return ``({member name: member ID}, cluster ID)``.

    Raises ConfigError if two members get the same ID.
    """
    ids: dict[str, int] = {}
    for name, urls in cluster.items():
        identity = member_id(map(str, urls), token)
        if identity in ids.values():
            raise ConfigError(f"member exists with identical ID {format_id(identity)}")
        ids[name] = identity
    return ids, cluster_id(ids.values())


Resolver = Callable[[str], str]
"""Resolves a host name to an address, or returns the name if it has no address."""


def resolve_host(name: str) -> str:
    try:
        return str(socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)[0][4][0])
    except OSError:
        return name


def verify_bootstrap(
    cluster: Mapping[str, Sequence[Url]],
    name: str,
    advertised: Sequence[Url],
    resolve: Resolver = resolve_host,
) -> None:
    """Raise ConfigError unless the initial cluster lists this member with exactly the URLs that it advertises.

    A host name and its address count as the same URL. ``localhost`` is not resolved.
    """
    if name not in cluster:
        raise ConfigError(f"couldn't find local name {quote(name)} in the initial cluster configuration")
    _verify_advertised(cluster[name], name, advertised, resolve)
    everything = [str(url) for urls in cluster.values() for url in urls]
    if len(set(everything)) != len(everything):
        raise ConfigError(f"initial cluster {format_initial_cluster(cluster)} has duplicate url")


def _verify_advertised(listed: Sequence[Url], name: str, advertised: Sequence[Url], resolve: Resolver) -> None:
    initial, local_urls = sorted(map(str, listed)), sorted(map(str, advertised))
    reason = _difference(local_urls, initial)
    if reason and len(local_urls) == len(initial):
        reason = _difference(_resolved(advertised, resolve), _resolved(listed, resolve), "resolved urls: ")
    if not reason:
        return
    missing = [f"{name}={url}" for url in initial if url not in local_urls]
    if missing:
        raise ConfigError(
            f"--initial-cluster has {','.join(missing)} but missing from "
            f"--initial-advertise-peer-urls={','.join(local_urls)} ({reason})"
        )
    extra = [url for url in local_urls if url not in initial]
    raise ConfigError(
        f"--initial-advertise-peer-urls has {','.join(extra)} but missing from "
        f"--initial-cluster={format_initial_cluster({name: advertised})}"
    )


def _difference(local_urls: list[str], initial: list[str], what: str = "") -> str:
    """Describe the first difference between two lists of URLs, or return an empty string if the lists match."""
    if len(local_urls) != len(initial):
        return f"len({_format_list(local_urls)}) != len({_format_list(initial)})"
    different = ((a, b) for a, b in zip(local_urls, initial, strict=True) if a != b)
    return next((f"{what}{quote(a)} != {quote(b)}" for a, b in different), "")


def _resolved(urls: Sequence[Url], resolve: Resolver) -> list[str]:
    return sorted(str(_with_host(url, resolve)) for url in urls)


def _with_host(url: Url, resolve: Resolver) -> Url:
    if url.is_socket or url.hostname == "localhost":
        return url
    host = resolve(url.hostname)
    return url._replace(host=f"[{host}]:{url.port}" if ":" in host else f"{host}:{url.port}")


def same_urls(urls: Sequence[Url], texts: Sequence[str], resolve: Resolver = resolve_host) -> bool:
    """Return whether the parsed URLs in ``urls`` are the same as the URL strings in ``texts``, in any order.

    The lists also match if they are equal after their host names are resolved. If a string is not a valid URL, the
    result is False.
    """
    try:
        others = parse_urls(texts)
    except ValueSyntaxError:
        return False
    return sorted(map(str, urls)) == sorted(map(str, others)) or _resolved(urls, resolve) == _resolved(others, resolve)


def _format_list(texts: list[str]) -> str:
    return "[" + " ".join(map(quote, texts)) + "]"
