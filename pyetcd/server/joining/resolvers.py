"""Parses resolv.conf for the name servers and the search list, by the rules of Go's resolver.

dnspython's own parser is not used. That parser ignores ``attempts``, and fails for files that etcd accepts, such as a
file without a name server.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

MAX_SERVERS = 3
MAX_DOTS = 15
LONGEST_NAME = 254
"""The maximum length of a DNS name, including the trailing dot."""


class ResolverConfig(NamedTuple):
    """The DNS resolver settings. The defaults are those of Go's resolver, which etcd uses."""

    servers: Sequence[str] = ("127.0.0.1", "::1")
    search: Sequence[str] = ()
    dots: int = 1
    """The ``ndots`` option. A name with fewer dots than this number is tried with the search domains first."""
    timeout: float = 5.0
    attempts: int = 2

    def names(self, name: str) -> Iterator[str]:
        """Yield the names to query, in order. A name that ends with a dot is not combined with the search list."""
        if name.endswith("."):
            yield name
            return
        is_whole = name.count(".") >= self.dots
        if is_whole:
            yield name + "."
        for domain in self.search:
            longer = f"{name}.{domain}."
            if len(longer) <= LONGEST_NAME:
                yield longer
        if not is_whole:
            yield name + "."


def read_resolv_conf(path: str) -> ResolverConfig:
    """Parse a resolv.conf file. An unreadable file is treated as empty."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            lines = [line.split() for line in file if line[:1] not in "#;"]
    except OSError:
        lines = []
    servers = [fields[1] for fields in lines if fields[:1] == ["nameserver"] and _is_address(fields[1:2])]
    searches = [fields[1:] for fields in lines if fields[:1] in (["search"], ["domain"])]
    search = [domain.strip(".") for domain in (searches or [[]])[-1] if domain != "."]
    options = dict(token.partition(":")[::2] for fields in lines if fields[:1] == ["options"] for token in fields[1:])
    default = ResolverConfig()
    return ResolverConfig(
        servers[:MAX_SERVERS] or default.servers,
        search or _own_domain(),
        min(_number(options, "ndots", default.dots, 0), MAX_DOTS),
        _number(options, "timeout", int(default.timeout), 1),
        _number(options, "attempts", default.attempts, 1),
    )


def _is_address(fields: Sequence[str]) -> bool:
    """Return whether the first item of ``fields`` is an IP address.

    Like etcd, pyetcd ignores a DNS server that resolv.conf lists by host name.
    """
    try:
        return bool(fields and ipaddress.ip_address(fields[0]))
    except ValueError:
        return False


def _own_domain() -> list[str]:
    """Return a list with the domain part of this machine's host name, or an empty list if the name has no domain."""
    _, _, domain = socket.gethostname().partition(".")
    return [domain] if domain else []


def _number(options: Mapping[str, str], name: str, default: int, minimum: int) -> int:
    option = options.get(name, "")
    return max(int(option), minimum) if option.isdecimal() else default
