"""Open a TCP connection through the proxy that a kubeconfig file names in ``proxy-url``."""

from __future__ import annotations

import socket
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import unquote, urlsplit

PROXY_PORTS = {"http": 80, "socks5": 1080}


def open_tunnel(proxy_url: str, host: str, port: int, timeout: float) -> socket.socket:
    """Connect to ``host`` through an HTTP or SOCKS5 proxy. Raises OSError or HTTPException on failure."""
    proxy = urlsplit(proxy_url)
    user, password = (unquote(each or "").encode() for each in (proxy.username, proxy.password))
    with closing(HTTPConnection(proxy.hostname or "", proxy.port or PROXY_PORTS[proxy.scheme], timeout)) as connection:
        if proxy.scheme == "http":
            credentials = b64encode(user + b":" + password).decode()
            connection.set_tunnel(host, port, {"Proxy-Authorization": f"Basic {credentials}"} if user else {})
        connection.connect()
        tunnel: socket.socket = connection.sock
        if proxy.scheme == "socks5":
            _socks_handshake(tunnel, host, port, user, password)
        return tunnel.dup()


def _socks_handshake(tunnel: socket.socket, host: str, port: int, user: bytes, password: bytes) -> None:
    """Request a connection as RFC 1928 and RFC 1929 describe."""
    with tunnel.makefile("rb") as replies:
        tunnel.sendall(b"\5\2\0\2" if user else b"\5\1\0")
        status = replies.read(2)[1:]
        if status == b"\2":
            tunnel.sendall(b"\1%c%b%c%b" % (len(user), user, len(password), password))
            status = replies.read(2)[1:]
        if status != b"\0":
            raise OSError("the SOCKS5 proxy rejected the credentials in proxy-url")
        name = host.encode("idna")
        tunnel.sendall(b"\5\1\0\3%c%b%b" % (len(name), name, port.to_bytes(2)))
        reply = replies.read(5)
        if len(reply) < 5 or reply[1]:
            raise OSError(f"the SOCKS5 proxy could not connect to {host}:{port}")
        replies.read({1: 3, 4: 15}.get(reply[3], reply[4]) + 2)  # the rest of the proxy's address, and its port
