"""Pipelined calls against real servers."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext

import pytest

from pyetcd.grpc_client.pipelined_calls import CallRefused
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import AccessSettings, ClusterClient
from pyetcd.transport.http2 import frames
from tests.migrate.migration_process import upstream_server
from tests.migrate.proxy import Proxy
from tests.migrate.source_clusters import SecuredSource
from tests.servers import Server, command_under_test

PUT = "/etcdserverpb.KV/Put"
pytestmark = pytest.mark.all


def put(calls, size, key=b"k", timeout=120):
    return calls.start(rpc.PutRequest(key=key, value=bytes(size), prev_kv=True).SerializeToString(), timeout)


def check_calls(endpoint, access=None):
    """The sizes exceed the frame size and the flow control windows in both directions."""
    with closing(ClusterClient([endpoint], access)) as client, closing(client.pipelined_calls(endpoint, PUT)) as calls:
        invalid, oversized = put(calls, 1, b""), put(calls, 3_000_000)
        started = [put(calls, size) for size in (1, 20_000, 600_000) * 10]
        assert {rpc.PutResponse.FromString(each.result()).header.revision for each in started} == set(range(2, 32))
        assert "key is not provided" in invalid.exception().details()
        assert "larger than max" in oversized.exception().details() and calls.accepts_calls()


@pytest.mark.parametrize("program", ["etcd", "pyetcd"])
def test_calls_respect_the_servers_limits_and_fail_separately(tmp_path, program):
    flag = "--max-concurrent-streams=4"
    server = upstream_server(tmp_path, flag) if program == "etcd" else Server(command_under_test(), tmp_path, [flag])
    with server:
        check_calls(server.endpoint)


def test_calls_work_with_mutual_tls_and_a_login(tmp_path):
    secured = SecuredSource(tmp_path, "secret")
    ca, certificate, key = map(str, secured.files.values())
    try:
        check_calls(
            secured.endpoint, AccessSettings(ca=ca, certificate=certificate, key=key, user="root", password="secret")
        )
    finally:
        secured.server.kill()


def test_unanswered_call_has_an_unknown_outcome_and_later_calls_are_refused(tmp_path):
    with (
        upstream_server(tmp_path) as server,
        closing(Proxy(server.endpoint)) as proxy,
        closing(ClusterClient([proxy.endpoint])) as client,
    ):
        calls = client.pipelined_calls(proxy.endpoint, PUT)
        proxy.stall_after(0)
        error = put(calls, 1, timeout=0.01).exception()
        assert "did not respond" in error.details() and not isinstance(error, CallRefused)
        assert isinstance(put(calls, 1).exception(), CallRefused)


@pytest.mark.parametrize("has_call", [True, False])
def test_connection_is_reset_only_if_it_is_closed_during_a_call(has_call):
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        endpoint = f"127.0.0.1:{listener.getsockname()[1]}"
        with closing(ClusterClient([endpoint])) as client:
            opening = pool.submit(client.pipelined_calls, endpoint, PUT)
            with listener.accept()[0] as server, server.makefile("rb") as received:
                server.sendall(frames.settings_frame({}))
                if has_call:
                    put(opening.result(), 1)
                opening.result().close()
                with pytest.raises(ConnectionResetError) if has_call else nullcontext():
                    assert received.read().startswith(frames.PREFACE)


def test_etcd_accepts_one_ping_before_each_call(tmp_path):
    with upstream_server(tmp_path) as server, closing(ClusterClient([server.endpoint])) as client:
        calls = client.pipelined_calls(server.endpoint, PUT)
        assert all(calls.ping(60) and put(calls, 1).result() for _ in range(10))
