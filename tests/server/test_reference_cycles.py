"""Requests and connections are freed without the cycle collector, which a server process runs very rarely."""

import gc
import json
import socket
from base64 import b64encode
from collections import Counter

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd

PUT = json.dumps({"key": "YQ==", "value": b64encode(bytes(50_000)).decode()}).encode()
WATCH = b'{"create_request": {"key": "YQ=="}}'
WEBSOCKET = (
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: " + "A" * 22 + "=="
)


def http(path, body=b"", headers=None, method="POST"):
    headers = f"Content-Length: {len(body)}" if headers is None else headers
    return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n".encode() + body


def exchange(server, data, *, awaits_response=True):
    """Send bytes, end the connection, and wait until the server has closed its side."""
    host, _, port = server.endpoint.rpartition(":")
    with socket.create_connection((host, int(port)), 60) as connection:
        connection.sendall(data)
        if awaits_response:
            assert connection.recv(65536)
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(65536):
            pass


def over_grpc(use):
    def send(server):
        with grpc.insecure_channel(server.endpoint, [("grpc.use_local_subchannel_pool", 1)]) as channel:
            use(channel)

    return send


def unary(path, request):
    return over_grpc(lambda channel: channel.unary_unary(path).future(request.SerializeToString()).exception())


def abandoned_stream(path, request):
    def use(channel):
        call = channel.stream_stream(path)(iter([request.SerializeToString()]))
        next(call)
        call.cancel()

    return over_grpc(use)


REQUESTS = {
    "json put": lambda server: exchange(server, http("/v3/kv/put", PUT)),
    "json syntax error": lambda server: exchange(server, http("/v3/kv/put", b"{]")),
    "json watch": lambda server: exchange(server, http("/v3/watch", WATCH)),
    "interrupted upload": lambda server: exchange(server, http("/v3/kv/put", PUT)[:-9], awaits_response=False),
    "interrupted chunked upload": lambda server: exchange(
        server, http("/v3/kv/put", b"fffff\r\n" + PUT, "Transfer-Encoding: chunked"), awaits_response=False
    ),
    "websocket": lambda server: exchange(server, http("/v3/watch", b"", WEBSOCKET, "GET")),
    "health check": lambda server: exchange(server, http("/health", method="GET")),
    "malformed http": lambda server: exchange(server, b"GET / HTTP/1.1\r\n\r\n"),
    "empty connection": lambda server: exchange(server, b"", awaits_response=False),
    "grpc put": unary("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"a")),
    "grpc range": unary("/etcdserverpb.KV/Range", rpc.RangeRequest(key=b"a", revision=1)),
    "grpc error at apply time": unary("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"a", lease=5)),
    "grpc invalid request": unary("/etcdserverpb.KV/Put", rpc.PutRequest()),
    "grpc watch": abandoned_stream(
        "/etcdserverpb.Watch/Watch", rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a"))
    ),
    "grpc keep-alive": abandoned_stream("/etcdserverpb.Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=5)),
    "grpc snapshot": abandoned_stream("/etcdserverpb.Maintenance/Snapshot", rpc.SnapshotRequest()),
}


@pytest.fixture(scope="module")
def server():
    with Etcd() as running:
        gc.collect()
        gc.freeze()  # The collections in the tests then visit only new objects, which is fast.
        yield running
        gc.unfreeze()


@pytest.mark.parametrize("kind", REQUESTS)
def test_finished_or_aborted_request_leaves_no_reference_cycle(server, kind):
    gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        for _ in range(3):  # The server has finished with a request before it responds to the later requests.
            REQUESTS[kind](server)
        gc.collect()
        leaked = Counter(type(each).__name__ for each in gc.garbage if type(each).__module__.startswith("pyetcd"))
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    assert not leaked
