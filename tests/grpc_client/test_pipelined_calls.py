"""Sending, awaiting and abandoning pipelined calls."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.https import https_context
from pyetcd.grpc_client.pipelined_calls import CallAbandoned, PipelinedCalls
from pyetcd.launch.certificates import Authority
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd
from pyetcd.transport.http2 import frames

TIMEOUT = 60


def test_wait_with_a_timeout_ends_when_the_response_arrives():
    with (
        Etcd() as server,
        closing(PipelinedCalls(Endpoint(server.endpoint, False), "/etcdserverpb.KV/Put", (), None)) as calls,
    ):
        call, began = calls.start(rpc.PutRequest(key=b"key").SerializeToString(), TIMEOUT), time.monotonic()
        assert call.exception(TIMEOUT) is None
        assert time.monotonic() - began < TIMEOUT


def test_calls_that_exceed_the_windows_and_socket_buffers_complete_over_tls(tmp_path):
    authority = Authority(tmp_path)
    own = authority.issue("server", ips=["127.0.0.1"])
    credentials = grpc.ssl_server_credentials([(Path(own.key).read_bytes(), Path(own.cert).read_bytes())])
    server = grpc.server(ThreadPoolExecutor(1), options=[("grpc.max_receive_message_length", -1)])
    echo = grpc.unary_unary_rpc_method_handler(lambda request, _: request)
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", {"Echo": echo})])
    endpoint = Endpoint(f"127.0.0.1:{server.add_secure_port('127.0.0.1:0', credentials)}", True)
    requests = [bytes([number]) * size for number, size in enumerate([0, 9 << 20, *[70_000] * 100, 1])]
    server.start()
    try:
        with closing(PipelinedCalls(endpoint, "/test/Echo", (), https_context(authority.file))) as calls:
            started = [calls.start(request, TIMEOUT) for request in requests]
            assert all(call.result() == request for call, request in zip(started, requests, strict=True))
    finally:
        server.stop(None).wait()


def accept_with_large_windows(listener):
    server = listener.accept()[0]
    server.sendall(frames.settings_frame({frames.INITIAL_WINDOW_SIZE: 1 << 30}) + frames.window_frame(0, 1 << 30))
    return server


@pytest.mark.parametrize("size", [1, 16 << 20], ids=["sent", "partly unsent"])
def test_connection_is_reset_when_a_call_times_out(size):
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        accepted = pool.submit(accept_with_large_windows, listener)
        calls = PipelinedCalls(Endpoint(f"127.0.0.1:{listener.getsockname()[1]}", False), "/test/Call", (), None)
        assert isinstance(calls.start(bytes(size), 0.1).exception(), CallAbandoned)
        with accepted.result() as server, pytest.raises(ConnectionResetError):
            while server.recv(1 << 20):
                pass
