"""Open a plain or TLS socket to an endpoint, for the connections that do not use grpcio."""

from __future__ import annotations

import errno
import socket
import ssl
from typing import cast

from .endpoints import Endpoint

SHORTAGES = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRNOTAVAIL)
UNKNOWN_NAME = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))


def open_socket(endpoint: Endpoint, context: ssl.SSLContext | None, seconds: float) -> socket.socket:
    """Connect to ``endpoint``, with TLS if there is a ``context``. ``seconds`` is the timeout.

    Raises OSError if the name lookup, the connection or the TLS handshake fails or times out.
    """
    if endpoint.target.startswith("unix:"):
        host, plain = "localhost", _open_unix(endpoint.target.removeprefix("unix:"), seconds)
    else:
        host, port = _host_and_port(endpoint.target)
        plain = _open_tcp(host, port, seconds)
    return plain if context is None else context.wrap_socket(plain, server_hostname=endpoint.server_name or host)


def is_local_failure(error: OSError) -> bool:
    """Return whether a connection failed on a DNS outage or a lack of resources, which says nothing about a server."""
    if isinstance(error, socket.gaierror):
        return error.errno not in UNKNOWN_NAME
    return error.errno in SHORTAGES


def authority(endpoint: Endpoint) -> str:
    """Return the value of the Host header for requests to ``endpoint``."""
    return "localhost" if endpoint.target.startswith("unix:") else endpoint.target


def _host_and_port(target: str) -> tuple[str, int]:
    host, colon, port = target.rpartition(":")
    if not colon or port.endswith("]"):  # an https:// URL without a port
        host, port = target, "443"
    return host.strip("[]"), int(port)


def _open_tcp(host: str, port: int, seconds: float) -> socket.socket:
    try:
        return socket.create_connection((host, port), seconds, all_errors=True)
    except ExceptionGroup as group:  # The group has one error for each address of the host.
        errors = cast(list[OSError], list(group.exceptions))
        if not _has_ipv6():  # EADDRNOTAVAIL then comes from an IPv6 address, and not from a lack of local ports.
            errors = [error for error in errors if error.errno != errno.EADDRNOTAVAIL] or errors
        raise next(filter(is_local_failure, errors), errors[-1]) from None
    except socket.gaierror:
        # Without a free file descriptor, glibc can report a valid name as unknown. This call raises the real error.
        socket.socket().close()
        raise


def _has_ipv6() -> bool:
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


def _open_unix(path: str, seconds: float) -> socket.socket:
    found = socket.socket(socket.AF_UNIX)
    try:
        found.settimeout(seconds)
        found.connect(path)
    except OSError:
        found.close()
        raise
    return found
