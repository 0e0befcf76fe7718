"""Parse etcd endpoints in the forms that etcdctl accepts."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath
from typing import NamedTuple
from urllib.parse import urlsplit

SCHEMES = ("http", "https", "unix", "unixs")
SECURE = ("https", "unixs")


class Endpoint(NamedTuple):
    """An address and its connection settings.

    Attributes:
        target: The gRPC target, either "host:port" or "unix:/path".
        secure: Whether the endpoint uses TLS.
        server_name: The name to expect in the server's certificate, if it differs from the host.
    """

    target: str
    secure: bool
    server_name: str = ""


def parse_endpoints(endpoints: str | Iterable[str], default_tls: bool = False) -> list[Endpoint]:
    """Parse a list of endpoints or a comma-separated string. Raises ValueError for the first invalid endpoint.

    The scheme determines whether an endpoint uses TLS. An endpoint without a scheme uses TLS if ``default_tls`` is
    true or if another endpoint in the list uses TLS.
    """
    listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
    found = [_split(each.strip()) for each in listed if each.strip()]
    if not found:
        raise ValueError("no endpoint was specified")
    default_secure = default_tls or any(scheme in SECURE for scheme, _ in found)
    return [_endpoint(scheme, address, default_secure) for scheme, address in found]


def _split(text: str) -> tuple[str, str]:
    """Return the scheme, which can be "", and the address or path that follows it.

    Raises ValueError if the scheme is unsupported, if the socket path is empty, or if the host or port is invalid.
    """
    scheme, colon, rest = text.partition(":")
    scheme = scheme.lower()
    if colon and scheme in ("unix", "unixs"):
        if not (path := rest.removeprefix("//")):
            raise ValueError(f"invalid endpoint {text}: expected a socket path, for example unix:///run/etcd.sock")
        return scheme, path
    if "://" not in text:
        return "", _with_port(text, text)
    if scheme not in SCHEMES:
        raise ValueError(
            f"unsupported URL scheme in endpoint {text}: an etcd is reached by "
            f"{', '.join(f'{each}://' for each in SCHEMES)}, not {scheme}://. Use one of the supported schemes"
        )
    host = urlsplit(rest).netloc.rpartition("@")[2]
    return scheme, host if scheme == "https" and _has_no_port(host) else _with_port(host, text)


def _has_no_port(host: str) -> bool:
    """Return whether ``host`` has no port, in which case the default HTTPS port applies."""
    return bool(host) and ":" not in host.rpartition("]")[2]


def _with_port(address: str, text: str) -> str:
    """Return ``address`` as HOST:PORT. The host defaults to localhost.

    Raises ValueError if the port is missing or invalid, or if an IPv6 address has no brackets. The error message quotes
    ``text``, which is the endpoint as the user wrote it.
    """
    host, colon, port = address.rpartition(":")
    if colon and not host:  # etcdctl also accepts :2379
        host, address = "localhost", f"localhost:{port}"
    if not host or (":" in host and not host.startswith("[")):
        raise ValueError(f"invalid endpoint {text}: expected HOST:PORT, for example 127.0.0.1:2379 or [::1]:2379")
    if not (port.isascii() and port.isdecimal() and 0 < int(port) <= 0xFFFF):
        raise ValueError(f"invalid endpoint {text}: the port must be a number from 1 to 65535")
    return address


def _endpoint(scheme: str, address: str, default_secure: bool) -> Endpoint:
    secure = scheme in SECURE or (default_secure and scheme != "http")
    if not scheme.startswith("unix"):
        return Endpoint(address, secure)
    return Endpoint(f"unix:{address}", secure, PurePosixPath(address).name.partition(":")[0] if secure else "")
