"""Waiting for the response of a pipelined call."""

import time
from contextlib import closing

from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.pipelined_calls import PipelinedCalls
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd

TIMEOUT = 60


def test_wait_with_a_timeout_ends_when_the_response_arrives():
    with (
        Etcd() as server,
        closing(PipelinedCalls(Endpoint(server.endpoint, False), "/etcdserverpb.KV/Put", (), None)) as calls,
    ):
        call, began = calls.start(rpc.PutRequest(key=b"key").SerializeToString(), TIMEOUT), time.monotonic()
        assert call.exception(TIMEOUT) is None
        assert time.monotonic() - began < TIMEOUT
