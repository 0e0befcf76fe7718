"""Find a client URL for each voter of a cluster, so that a route survives the loss of a member."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import NamedTuple

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS

from ..source.membership import address_of, read_members


class Voter(NamedTuple):
    """``id`` is in hexadecimal. ``id`` and ``url`` are "" if they are unknown."""

    id: str
    url: str
    responds: bool = True


def find_voters(cluster: ClusterClient) -> list[Voter]:
    """Prefer the given endpoints. An advertised URL counts only if it was confirmed, because it can lead elsewhere."""
    urls = {endpoint: cluster.for_endpoint(endpoint).url for endpoint in cluster.all_endpoints}
    members = [] if cluster.is_kine else read_members(cluster)
    with ThreadPoolExecutor() as pool:
        ids = dict(zip(urls, pool.map(lambda endpoint: _member_id(cluster, endpoint), urls), strict=True))
    if not {each["id"] for each in members} & set(ids.values()):  # kine and etcd's gRPC proxy list no real members.
        return [Voter("", url, ids[endpoint] is not None) for endpoint, url in urls.items()]
    owners = {address_of(url): each["id"] for each in members for url in each["client_urls"]}
    silent = [endpoint for endpoint in urls if ids[endpoint] is None]
    unexplained = (endpoint for endpoint in silent if address_of(endpoint) not in owners)
    voters = []
    for member_id in (each["id"] for each in members if not each["is_learner"]):
        found = [endpoint for endpoint in urls if ids[endpoint] == member_id]
        found += [endpoint for endpoint in silent if owners.get(address_of(endpoint)) == member_id]
        endpoint = found[0] if found else next(unexplained, "")
        voters.append(Voter(f"{member_id:x}", urls.get(endpoint, ""), ids.get(endpoint) is not None))
    return voters


def _member_id(cluster: ClusterClient, endpoint: str) -> int | None:
    with suppress(*EXPECTED_ERRORS):
        return cluster.for_endpoint(endpoint).status().header.member_id
    return None
