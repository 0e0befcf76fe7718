"""After a connection fails, the cluster client must verify again which cluster the endpoint belongs to."""

import socket
from contextlib import closing
from unittest.mock import Mock

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import STATUS, ClusterClient


def test_endpoint_is_marked_as_unverified_if_a_batch_of_requests_cannot_connect():
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        endpoint = f"127.0.0.1:{not_listening.getsockname()[1]}"
        with closing(ClusterClient([endpoint])) as client:
            client.identity = Mock()
            with pytest.raises(grpc.RpcError):
                client.call_many(STATUS, [rpc.StatusRequest()] * 2, rpc.StatusResponse.FromString)
    client.identity.mark_unverified.assert_called_with(endpoint)
