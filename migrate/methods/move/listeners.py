"""Give a new member the listeners of an old one, on its own addresses."""

import re
from collections.abc import Iterable, Iterator
from functools import cache
from typing import NamedTuple, Self
from urllib.parse import urlsplit

from ...local_host import is_local_host, is_loopback_host
from ...preflight.flag_table import FlagValues

LISTEN_FLAGS = ("listen-client-urls", "listen-peer-urls", "listen-client-http-urls", "listen-metrics-urls")
WILDCARDS = ("", "0.0.0.0", "::")


class Address(NamedTuple):
    scheme: str
    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.scheme}://{f'[{self.host}]' if ':' in self.host else self.host}:{self.port}"

    def overlaps(self, other: Self) -> bool:
        hosts = {"127.0.0.1" if each.host == "localhost" else each.host for each in (self, other)}
        return self.port == other.port and (len(hosts) == 1 or not hosts.isdisjoint(WILDCARDS))


def addresses(urls: str) -> list[Address]:
    """Return the TCP addresses in a comma-separated list."""
    parts = (urlsplit(url.strip()) for url in urls.split(",") if url.strip().startswith("http"))
    return [Address(each.scheme, each.hostname or "", each.port or 0) for each in parts]


def listener(url: str) -> str:
    """Replace a host name, because etcd listens only on IP addresses and on localhost."""
    return re.sub(r"^(https?://)(?!localhost:|[\d.]+:)[\w.-]+:", r"\g<1>0.0.0.0:", url)


@cache
def machine_of(url: str) -> str:
    """Return the host of a URL, or "" for every address of this machine."""
    found = addresses(url)
    return "" if not found or is_local_host(found[0].host) else found[0].host


class Machines:
    """The ports in use on each machine. A rehearsal has several members on one machine.

    Attributes:
        omitted: The old listeners for which a new member has no address.
    """

    def __init__(self) -> None:
        self._used: dict[str, list[Address]] = {}
        self._owners: dict[str, set[str]] = {}
        self.omitted: list[str] = []

    def add(self, member_url: str, urls: Iterable[str]) -> None:
        machine = machine_of(member_url)
        self._owners.setdefault(machine, set()).add(member_url)
        self._used.setdefault(machine, []).extend(addresses(",".join(urls)))

    def is_shared(self, member_url: str) -> bool:
        return len(self._owners[machine_of(member_url)]) > 1

    def move_listeners(self, old: FlagValues, client_url: str, peer_url: str) -> dict[str, str]:
        """Return the listen flags of a new member, which ``add`` has already received."""
        if not addresses(client_url):
            return {"listen-client-urls": client_url, "listen-peer-urls": peer_url}
        moved = {name: ",".join(dict.fromkeys(self._move(name, old, client_url, peer_url))) for name in LISTEN_FLAGS}
        return {name: urls for name, urls in moved.items() if urls}

    def _move(self, name: str, old: FlagValues, client_url: str, peer_url: str) -> Iterator[str]:
        is_peer, used = name == "listen-peer-urls", self._used[machine_of(client_url)]
        (own,) = addresses(listener(peer_url if is_peer else client_url))
        listed = addresses(old.get("listen-peer-urls" if is_peer else "listen-client-urls", ""))
        advertised = addresses(old.get("initial-advertise-peer-urls" if is_peer else "advertise-client-urls", ""))
        main = next((each for each in advertised if each.port in {one.port for one in listed}), (*listed, own)[0])
        same_port = [each for each in listed if each.port == main.port]
        own_hosts = {each.host for each in (*advertised, *same_port) if not is_loopback_host(each.host)} or {main.host}
        found = addresses(old.get(name, ""))
        if name in LISTEN_FLAGS[:2]:
            wide = [own._replace(host=each.host) for each in same_port if each.host in WILDCARDS]
            if wide and own.host not in WILDCARDS and sum(map(wide[0].overlaps, used)) == 1:
                own = wide[0]
            yield str(own)
        for each in found:
            is_own = each.host in own_hosts
            new = each._replace(host=own.host) if is_own else each
            if name in LISTEN_FLAGS[:2] and each.port == main.port:
                new = new._replace(port=own.port)
                if new.overlaps(own):
                    continue
                is_usable = not any(map(new.overlaps, used))
            elif is_usable := is_own or is_loopback_host(each.host) or each.host in WILDCARDS:
                # A name has no known IP address, and a private port without TLS must not open on every interface.
                is_usable = not (is_own and own.host in WILDCARDS and each.scheme == "http" != main.scheme)
                if any(map(new.overlaps, used)):
                    new = new._replace(port=1024 + (new.port + own.port - main.port - 1024) % 64512)
                while any(map(new.overlaps, used)):
                    new = new._replace(port=1024 + (new.port - 1023) % 64512)
            if is_usable:
                used.append(new)
                yield str(new)
            else:
                self.omitted.append(str(each))
        for url in old.get(name, "").split(","):
            if url.startswith("unix") and self.is_shared(client_url):
                self.omitted.append(url)
            elif url.startswith("unix"):
                yield url
