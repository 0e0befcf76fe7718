"""The TLS tunnel encrypts plaintext, whatever certificate the server presents."""

from __future__ import annotations

import socket
import ssl
import threading
from pathlib import Path

from pyetcd.launch.certificates import Authority
from pyetcd.server.joining.skip_tls_verification import TLSTunnel
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.settings import TLSInfo


def echo_once(listener: socket.socket, context: ssl.SSLContext) -> None:
    with context.wrap_socket(listener.accept()[0], server_side=True) as client:
        client.sendall(client.recv(100).upper())
        assert client.selected_alpn_protocol() == "h2"


def connect(tunnel: TLSTunnel) -> socket.socket:
    near = socket.socket(socket.AF_UNIX)
    near.connect(tunnel.address.removeprefix("unix:"))
    return near


def test_tls_tunnel_accepts_an_untrusted_server_certificate_if_verification_is_disabled(tmp_path: Path) -> None:
    pair = Authority(tmp_path).issue("stranger", "stranger")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair)
    context.set_alpn_protocols(["h2"])
    failures: list[Exception] = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        server = threading.Thread(target=echo_once, args=(listener, context))
        server.start()
        tunnel = TLSTunnel("127.0.0.1", port, ClientContexts(TLSInfo(), verify=False).current(), failures.append)
        with connect(tunnel) as near:
            near.sendall(b"hello")
            assert near.recv(100) == b"HELLO"
            assert near.recv(100) == b"", "the tunnel must close the connection after the server has closed its own"
        server.join()
    with connect(tunnel) as near:
        assert near.recv(100) == b"", "the tunnel must close the connection after the server has stopped"
    assert [type(failure) for failure in failures] == [ConnectionRefusedError]
    tunnel.close()
