"""Open a plain or TLS socket to an endpoint, for the connections that do not use grpcio."""

from __future__ import annotations

import socket
import ssl

from .endpoints import Endpoint


def open_socket(endpoint: Endpoint, context: ssl.SSLContext | None, seconds: float) -> socket.socket:
    """Connect to ``endpoint``, with TLS if there is a ``context``. ``seconds`` is the timeout.

    Raises OSError if the name lookup, the connection or the TLS handshake fails or times out.
    """
    if endpoint.target.startswith("unix:"):
        host, plain = "localhost", _open_unix(endpoint.target.removeprefix("unix:"), seconds)
    else:
        host, port = _host_and_port(endpoint.target)
        plain = socket.create_connection((host, port), seconds)
    return plain if context is None else context.wrap_socket(plain, server_hostname=endpoint.server_name or host)


def authority(endpoint: Endpoint) -> str:
    """Return the value of the Host header for requests to ``endpoint``."""
    return "localhost" if endpoint.target.startswith("unix:") else endpoint.target


def _host_and_port(target: str) -> tuple[str, int]:
    host, colon, port = target.rpartition(":")
    if not colon or port.endswith("]"):  # an https:// URL without a port
        host, port = target, "443"
    return host.strip("[]"), int(port)


def _open_unix(path: str, seconds: float) -> socket.socket:
    found = socket.socket(socket.AF_UNIX)
    try:
        found.settimeout(seconds)
        found.connect(path)
    except OSError:
        found.close()
        raise
    return found
