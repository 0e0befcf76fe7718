"""Channels connect directly to the endpoint and ignore proxy environment variables."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from pyetcd.grpc_client.channel import open_channel, shorten_connection_error
from pyetcd.grpc_client.credentials import channel_credentials
from pyetcd.grpc_client.endpoints import parse_endpoints
from pyetcd.launch.certificates import Authority
from pyetcd.testing import Etcd

RANGE = "/etcdserverpb.KV/Range"


@pytest.fixture
def proxy(monkeypatch):
    """Set the proxy environment variables to a listener that never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        for name in ("http_proxy", "https_proxy", "grpc_proxy"):
            monkeypatch.setenv(name, address)
        for name in ("no_proxy", "NO_PROXY", "no_grpc_proxy"):
            monkeypatch.delenv(name, raising=False)
        yield listener


def test_channel_ignores_proxy_environment_variables(proxy):
    with Etcd() as etcd, open_channel(parse_endpoints(etcd.endpoint)[0]) as channel:
        assert channel.unary_unary(RANGE)(b"\x0a\x01a", timeout=60)
    proxy.setblocking(False)
    with pytest.raises(BlockingIOError):
        proxy.accept()


@contextmanager
def echo(path: Path, credentials: grpc.ServerCredentials | None = None):
    """Run a server on a Unix socket that returns each request as its response."""
    handler = grpc.unary_unary_rpc_method_handler(lambda request, _: request)
    server = grpc.server(ThreadPoolExecutor(1))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("echo", {"Echo": handler})])
    if credentials:
        server.add_secure_port(f"unix:{path}", credentials)
    else:
        server.add_insecure_port(f"unix:{path}")
    server.start()
    try:
        yield
    finally:
        server.stop(None).wait()


def test_channel_connects_through_unix_socket(tmp_path):
    path = tmp_path / "etcd.sock"
    with echo(path), open_channel(parse_endpoints(f"unix://{path}")[0]) as channel:
        assert channel.unary_unary("/echo/Echo")(b"hello", timeout=60) == b"hello"


def test_channel_uses_the_name_of_a_unix_socket_as_the_tls_server_name(tmp_path):
    authority = Authority(tmp_path)
    pair = authority.issue("server", dns=["etcd.example"])
    shown = grpc.ssl_server_credentials([(Path(pair.key).read_bytes(), Path(pair.cert).read_bytes())])
    path = tmp_path / "etcd.example:0"
    known = channel_credentials(authority.file)
    with echo(path, shown), open_channel(parse_endpoints(f"unixs://{path}")[0], known) as channel:
        assert channel.unary_unary("/echo/Echo")(b"hello", timeout=60) == b"hello"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{}Failed to connect to remote host: Connection refused", "Connection refused"),
        ("{}Handshake read failed", "Handshake read failed"),
        ("the login failed: {}Socket closed", "the login failed: Socket closed"),
        ("etcdserver: no leader", "etcdserver: no leader"),
    ],
)
def test_connection_error_loses_only_the_preamble_of_grpcio(text, expected):
    preamble = "failed to connect to all addresses; last error: UNKNOWN: ipv4:127.0.0.1:1: "
    assert shorten_connection_error(text.format(preamble)) == expected
