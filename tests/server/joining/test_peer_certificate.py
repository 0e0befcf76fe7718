"""Requests that a member sends at startup accept only peers whose certificates have an allowed name."""

import ssl
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.server.joining.existing_cluster import get_json
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.settings import TLSInfo


class EmptyMemberList(BaseHTTPRequestHandler):
    def handle(self):
        with suppress(OSError):  # A client that rejects the certificate disconnects without a request.
            super().handle()

    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n[]")


@pytest.fixture
def fetch_members(tmp_path):
    """Start a peer whose certificate has the common name "member". Yield a function that requests its member list."""
    authority = Authority(tmp_path)
    pair = authority.issue("member", "member", ips=["127.0.0.1"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)

    def fetch(allowed):
        contexts = ClientContexts(TLSInfo(trusted_ca_file=authority.file, **allowed))
        return get_json(f"https://127.0.0.1:{server.server_port}", "/members", contexts, timeout=60)[1]

    with HTTPServer(("127.0.0.1", 0), EmptyMemberList) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield fetch
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("allowed", [{}, {"allowed_cns": ("member",)}, {"allowed_hostnames": ("127.0.0.1",)}])
def test_request_succeeds_if_the_name_in_the_peer_certificate_is_allowed(fetch_members, allowed):
    assert fetch_members(allowed) == []


@pytest.mark.parametrize("allowed", [{"allowed_cns": ("other",)}, {"allowed_hostnames": ("other.example",)}])
def test_request_fails_if_the_name_in_the_peer_certificate_is_not_allowed(fetch_members, allowed):
    with pytest.raises(ConnectionError, match="client certificate authentication failed"):
        fetch_members(allowed)
