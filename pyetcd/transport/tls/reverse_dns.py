"""Finds all host names of an IP address, as Go's resolver does. The C library returns only the first record."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress

HOSTS_FILE = "/etc/hosts"


def host_names(address: str) -> Iterator[str]:
    """Yield the names of ``address`` from the hosts file, or else from DNS.

    This function blocks. Raises OSError if the address has no name.
    """
    listed = _names_in_hosts_file(address)
    yield from listed
    if not listed:
        first, aliases, _ = socket.gethostbyaddr(address)
        yield from (first, *aliases)
        yield from _ptr_records(address)


def _names_in_hosts_file(address: str) -> list[str]:
    with suppress(OSError), open(HOSTS_FILE, encoding="utf-8", errors="replace") as file:
        rows = (line.partition("#")[0].split() for line in file)
        return [name.removesuffix(".") for row in rows if row[:1] == [address] for name in row[1:]]
    return []


def _ptr_records(address: str) -> list[str]:
    import dns.exception
    import dns.resolver

    with suppress(dns.exception.DNSException, ValueError):
        resolver = dns.resolver.Resolver()  # A new resolver reads the current resolv.conf.
        resolver.use_edns(0, 0, 1232)
        return [record.to_text().removesuffix(".") for record in resolver.resolve_address(address)]
    return []
