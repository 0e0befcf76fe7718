"""Connecting through the proxy of a kubeconfig file."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyetcd.backup.partial_recovery.proxy_tunnel import open_tunnel

DIALOGS = {
    "http": [(b"CONNECT localhost:443 ", b""), (b"Basic dTpw", b""), (b"\r\n\r\n", b"HTTP/1.1 200 OK\r\n\r\n")],
    "socks5": [(b"\5\2\0\2", b"\5\2"), (b"\1\1u\1p", b"\1\0"), (b"\5\1\0\3\tlocalhost\1\xbb", b"\5\0\0\1" + bytes(6))],
}


def answer(listener, dialog):
    received = b""
    with listener.accept()[0] as connection:
        for expected, reply in dialog:
            while expected not in received:
                data = connection.recv(1000)
                assert data
                received += data
            connection.sendall(reply)


@pytest.mark.parametrize("scheme", DIALOGS)
def test_tunnel_through_a_proxy_with_a_password_carries_data(scheme):
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(30)
        proxy = pool.submit(answer, listener, [*DIALOGS[scheme], (b"ping", b"!")])
        with open_tunnel(f"{scheme}://u:p@127.0.0.1:{listener.getsockname()[1]}", "localhost", 443, 30) as tunnel:
            tunnel.sendall(b"ping")
            assert tunnel.recv(1) == b"!"
        proxy.result()
