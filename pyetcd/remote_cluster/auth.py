"""Query a cluster's authentication status."""

from __future__ import annotations

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import ClusterClient, is_unimplemented

AUTH = "/etcdserverpb.Auth/"


def auth_status(source: ClusterClient) -> tuple[bool, int] | None:
    """Return whether authentication is enabled, and the auth revision.

    Returns None if the cluster has no AuthStatus RPC, as with etcd before 3.5 and other implementations.
    """
    try:
        response = source.call(AUTH + "AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse.FromString)
    except grpc.RpcError as error:
        if is_unimplemented(error):
            return None
        raise
    return response.enabled, response.authRevision
