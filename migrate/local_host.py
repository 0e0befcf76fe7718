"""Recognize the addresses of this machine."""

from __future__ import annotations

import socket
from typing import Any


def is_loopback_host(host: str) -> bool:
    """Return whether only this machine can reach a host. Unlike ``is_local_host``, this resolves no name."""
    return host in ("localhost", "::1") or host.startswith("127.")


def is_local_host(host: str) -> bool:
    """Return whether an IP address or host name belongs to this machine."""
    try:
        found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except OSError:
        return False
    return any(_can_bind(family, address) for family, _, _, _, address in found)


def _can_bind(family: int, address: tuple[Any, ...]) -> bool:
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        try:
            probe.bind(address)
        except OSError:
            return False
    return True
