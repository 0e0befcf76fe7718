"""Parse and resolve the addresses of members."""

from __future__ import annotations

import argparse
import re
import socket
from contextlib import suppress
from typing import NamedTuple

from .messages import ProxyError

ADDRESS = re.compile(r"(?:(https?)://)?([a-z0-9_.-]+|\[[0-9a-f:.]+\]):([0-9]{1,5})/?")


class Address(NamedTuple):
    scheme: str
    host: str
    port: int


def parse_address(text: str) -> Address:
    found = ADDRESS.fullmatch(text.strip().lower())
    if not found or not 0 < int(found[3]) < 65536:
        raise ProxyError(f"{text!r} is not a valid address; use a form such as 10.0.0.1:2379 or https://etcd1:2379")
    return Address(found[1] or "", found[2].strip("[]"), int(found[3]))


def split_urls(urls: str) -> list[str]:
    return [url.strip() for url in urls.split(",") if url.strip()]


def parse_members(urls: str) -> list[Address]:
    members = {parse_address(url) for url in split_urls(urls)}
    if not members:
        raise ProxyError("the list of members is empty; pass their client URLs in --members or PYETCD_PRIMARY")
    return sorted(members)


def resolve(member: Address) -> str:
    """Return the IP address that HAProxy would choose, or "" if there is none."""
    try:
        return str(socket.getaddrinfo(member.host, member.port, type=socket.SOCK_STREAM)[0][4][0])
    except (OSError, UnicodeError):
        return ""


def uses_tls(options: argparse.Namespace, member: Address) -> bool:
    return member.scheme == "https" or bool(options.cacert and not member.scheme)


def host_header(member: Address) -> str:
    return f"[{member.host}]:{member.port}" if ":" in member.host else f"{member.host}:{member.port}"


def is_own_address(options: argparse.Namespace, member: Address) -> bool:
    own = parse_address(options.listen)
    if member.port != own.port or not (address := resolve(member)):
        return False
    if own.host not in ("0.0.0.0", "::"):
        return address == resolve(own)
    family = socket.AF_INET6 if ":" in own.host else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as route:
        route.connect((address, member.port))  # This sends nothing. A local address is its own source address.
        return bool(route.getsockname()[0] == address)
    return False
