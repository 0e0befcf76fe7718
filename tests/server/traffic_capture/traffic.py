"""Send requests to a server over gRPC and the JSON gateway."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from queue import SimpleQueue
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd, EtcdProcess
from tests.clusters.raw_requests import OK, SECONDS, call

PASSWORD = "correct horse"


def log_in(etcd: Etcd) -> tuple[tuple[str, str]]:
    """Authenticate as root, and return the metadata for further requests."""
    status, response = call(etcd.endpoint, "Auth/Authenticate", rpc.AuthenticateRequest(name="root", password=PASSWORD))
    assert status == OK
    return (("token", rpc.AuthenticateResponse.FromString(response).token),)


def post(etcd: Etcd | EtcdProcess, path: str, body: dict[str, Any], headers: dict[str, str]) -> Any:
    request = Request(f"{etcd.url}/v3/{path}", json.dumps(body).encode(), headers)
    with build_opener(ProxyHandler({})).open(request, timeout=SECONDS) as response:
        return json.load(response)


@contextmanager
def watching(etcd: Etcd | EtcdProcess, key: bytes, metadata: Any = ()) -> Iterator[Iterator[bytes]]:
    """Yield the responses of a new watch after its creation, and cancel the stream afterward."""
    requests: SimpleQueue[Any] = SimpleQueue()
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key)))
    with grpc.insecure_channel(etcd.endpoint) as channel:
        watch = channel.stream_stream("/etcdserverpb.Watch/Watch", rpc.WatchRequest.SerializeToString, bytes)
        responses = watch(iter(requests.get, None), timeout=SECONDS, metadata=metadata)
        try:
            assert rpc.WatchResponse.FromString(next(responses)).created
            yield responses
        finally:
            responses.cancel()
            requests.put(None)
