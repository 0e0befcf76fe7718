"""Query a cluster's leases."""

from __future__ import annotations

from collections.abc import Iterable

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import ClusterClient, is_unimplemented

GRANT = "/etcdserverpb.Lease/LeaseGrant"
REVOKE = "/etcdserverpb.Lease/LeaseRevoke"
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
LEASES = "/etcdserverpb.Lease/LeaseLeases"
TIME_TO_LIVE = "/etcdserverpb.Lease/LeaseTimeToLive"


def lease_ids(source: ClusterClient) -> list[int]:
    """Return the IDs of all leases. The result is empty for implementations that cannot list leases."""
    try:
        response = source.call(LEASES, rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse.FromString)
    except grpc.RpcError as error:
        if is_unimplemented(error):
            return []
        raise
    return [each.ID for each in response.leases]


def describe_leases(
    source: ClusterClient, ids: Iterable[int], *, keys: bool = False
) -> list[rpc.LeaseTimeToLiveResponse]:
    """Return the granted and remaining TTL of each lease that still exists, and its keys if ``keys`` is true."""
    if source.is_kine:  # kine has no leases. It stores the TTL of each key in place of a lease ID.
        return [rpc.LeaseTimeToLiveResponse(ID=each, TTL=each, grantedTTL=each) for each in ids if each > 0]
    requests = [rpc.LeaseTimeToLiveRequest(ID=each, keys=keys) for each in ids]
    responses = source.call_many(TIME_TO_LIVE, requests, rpc.LeaseTimeToLiveResponse.FromString)
    return [each for each in responses if each.grantedTTL > 0]


def granted_ttls(source: ClusterClient) -> dict[int, int]:
    """Return the granted TTL of every lease, by ID."""
    return {each.ID: each.grantedTTL for each in describe_leases(source, lease_ids(source))}
