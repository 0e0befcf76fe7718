"""Parses listen URLs and binds their sockets, as Go's net.Listen does."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable
from contextlib import suppress
from errno import EADDRINUSE
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from pyetcd.errors import reason

BACKLOG = 4096
_EVERYWHERE = ("", "0.0.0.0", "::")


class Address(NamedTuple):
    """An address to listen on. An empty ``host`` means all interfaces. ``path`` is set for a Unix socket."""

    scheme: str
    host: str
    port: int
    path: str = ""


class CannotListen(OSError):
    """The server cannot listen on an address.

    The error message has the same text as in a Go program.
    """


def parse_url(url: str) -> Address:
    """Parse a listen URL: ``http://host:port``, ``https://host:port``, ``unix:///path`` or ``unixs:///path``.

    The port is required for http and https. Raises ValueError for any other URL.
    """
    parts = urlsplit(url)
    if parts.scheme in ("unix", "unixs"):
        return Address(parts.scheme, "", 0, parts.netloc + parts.path)
    if parts.scheme not in ("http", "https"):
        raise ValueError(f"cannot listen on {url!r}: URL scheme must be http, https, unix or unixs")
    if parts.path not in ("", "/") or parts.query or parts.fragment or parts.username is not None:
        raise ValueError(f"cannot listen on {url!r}: the URL must contain only a host and a port")
    if parts.port is None:
        raise ValueError(f"cannot listen on {url!r}: the port is missing")
    return Address(parts.scheme, parts.hostname or "", parts.port)


def bind(
    address: Address, reuse_port: bool = False, *, listen: bool = True, other_sockets: Iterable[socket.socket] = ()
) -> socket.socket:
    """Return a non-blocking socket that is bound to ``address`` and, by default, is listening.

    The function behaves like Go's net.Listen. A host name resolves to its first IPv4 address if it has one. An
    unspecified address (empty, 0.0.0.0 or ::) means all IPv4 and IPv6 addresses. An address in TIME_WAIT can always be
    bound.

    Args:
        reuse_port: Whether other sockets may listen on the same port.
        listen: If false, connections are refused until the caller calls ``listen`` on the socket.
        other_sockets: Other bound sockets. Unless ``reuse_port`` is true, the function fails if any of them has the
            same address.

    Raises:
        CannotListen: If the host name cannot be resolved or the address cannot be bound, for example because the
            address is already in use.
    """
    if address.path:
        return _bind_path(address.path, listen)
    try:
        listening = _bind_host(address, reuse_port, listen)
        # Linux does not report a conflict with a socket that is bound but not yet listening.
        if not reuse_port and any(_overlap(listening, other) for other in other_sockets):
            listening.close()
            raise OSError(EADDRINUSE, os.strerror(EADDRINUSE))
        return listening
    except socket.gaierror as error:
        raise CannotListen(f"listen tcp: lookup {address.host}: {str(error.strerror).lower()}") from None
    except OSError as error:
        host = f"[{address.host}]" if ":" in address.host else address.host
        address_text = f"{'127.0.0.1' if host == 'localhost' else host}:{address.port}"
        raise CannotListen(f"listen tcp {address_text}: bind: {reason(error)}") from None


def _bind_host(address: Address, reuse_port: bool, listen: bool) -> socket.socket:
    if address.host in _EVERYWHERE:
        listening = _bind_everywhere(address.port, reuse_port, listen)
        if listening is not None:
            return listening
    found = socket.getaddrinfo(address.host or None, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    family, _, _, _, where = min(found, key=lambda entry: entry[0] != socket.AF_INET)
    return _bound(family, where, reuse_port, listen)


def _overlap(one: socket.socket, other: socket.socket) -> bool:
    """Return whether two sockets are bound to the same port and address.

    A wildcard address such as 0.0.0.0 counts as equal to any address.
    """
    names = one.getsockname(), other.getsockname()
    if not all(isinstance(name, tuple) for name in names):
        return False  # a Unix socket
    (host, port, *_), (other_host, other_port, *_) = names
    return port == other_port and (host == other_host or host in _EVERYWHERE or other_host in _EVERYWHERE)


def _bind_everywhere(port: int, reuse_port: bool, listen: bool) -> socket.socket | None:
    """Return one dual-stack socket for all IPv4 and IPv6 addresses, or None on a machine without IPv6."""
    if not socket.has_dualstack_ipv6():
        return None
    return _bound(socket.AF_INET6, ("::", port), reuse_port, listen)


def _bound(family: int, where: object, reuse_port: bool, listen: bool) -> socket.socket:
    listening = socket.socket(family, socket.SOCK_STREAM)
    try:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if reuse_port:
            listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, where[0] != "::")  # type: ignore[index]
        _open(listening, where, listen)
    except BaseException:
        listening.close()
        raise
    return listening


class PathSocket(socket.socket):
    """A listening Unix socket that can remove its own socket file.

    The attribute ``file`` is the ``stat`` result of the socket file. It distinguishes this socket's file from a file
    that another server has created at the same path.
    """

    file: os.stat_result

    def remove_file(self) -> None:
        """Remove the socket file, unless another server has replaced it.

        The caller must call this method before closing the socket. Once the socket is closed, another server's file can
        get the same inode number, and this method would remove that file by mistake.
        """
        path = self.getsockname()
        with suppress(FileNotFoundError):
            if os.path.samestat(os.lstat(path), self.file):
                unlink(path)


def _bind_path(path: str, listen: bool) -> socket.socket:
    """Return a Unix socket that is bound to ``path``. As in etcd, any existing file at ``path`` is removed first."""
    unlink(path)
    listening = PathSocket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        _open(listening, path, listen)
        listening.file = os.lstat(path)
    except OSError as error:
        listening.close()
        raise CannotListen(f"listen unix {path}: bind: {reason(error)}") from None
    return listening


def _open(listening: socket.socket, where: Any, listen: bool) -> None:
    listening.bind(where)
    if listen:
        listening.listen(BACKLOG)
    listening.setblocking(False)


def unlink(path: str) -> None:
    """Remove the file of a Unix socket. Raises CannotListen if the file exists and cannot be removed."""
    try:
        os.unlink(path)
    except FileNotFoundError:
        pass
    except OSError as error:
        raise CannotListen(f"remove {path}: {reason(error)}") from None


_PROBES = (("TCP_KEEPIDLE", 30), ("TCP_KEEPINTVL", 15), ("TCP_KEEPCNT", 9))
"""etcd's TCP keepalive: idle seconds before the first probe, seconds between probes, and the probe count."""


def set_tcp_options(connected: socket.socket, user_timeout: float = 0) -> None:
    """Disable Nagle's algorithm and enable TCP keepalive on a connected socket.

    ``user_timeout`` sets TCP_USER_TIMEOUT, the number of seconds for which sent data may remain unacknowledged. Leave
    ``user_timeout`` at 0 if the peer may read slowly, because the timeout also expires while the peer's receive window
    is full.
    """
    if connected.family not in (socket.AF_INET, socket.AF_INET6):
        return
    connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (*_PROBES, ("TCP_USER_TIMEOUT", int(user_timeout * 1000))):
        if hasattr(socket, name):
            connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def format_peer(name: object) -> str:
    """Return a socket address as gRPC prints a peer: ``127.0.0.1:4711``, ``[::1]:4711`` or a Unix socket path.

    A Unix socket without a name is printed as ``@``.
    """
    if isinstance(name, tuple):
        host, port = name[0], name[1]
        if host.startswith("::ffff:"):
            host = host[7:]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return str(name) if name else "@"


def format_address(address: Any) -> str:
    """Format a Twisted IAddress as gRPC prints a peer address (see ``format_peer``)."""
    return format_peer((address.host, address.port) if hasattr(address, "host") else address.name)


def address_host(address: Any) -> str:
    """Return the host of a Twisted IAddress without an IPv6 zone, or an empty string for a Unix socket."""
    host: str = getattr(address, "host", "")
    return host.removeprefix("::ffff:").partition("%")[0]


def host_port(listening: socket.socket) -> str:
    """Return the address that a socket listens on, formatted as in Go. A dual-stack wildcard address is ``[::]``."""
    name = listening.getsockname()
    return format_peer(name)
