"""Finds the address to advertise when a listener binds to 0.0.0.0 and no advertised URL is set.

This is the source address of the default route, with IPv4 preferred to IPv6. It is available only on Linux.
"""

from __future__ import annotations

import socket

from pyetcd.operations.config.config import Config
from pyetcd.operations.config.flags import FLAGS
from pyetcd.operations.config.initial_cluster import single_node_cluster
from pyetcd.operations.config.urls import Url


def default_host() -> str:
    """Return the source address of the default route. Raises OSError if there is no default route."""
    for family, routes, probe in (
        (socket.AF_INET, _has_default_route4, "192.0.2.1"),
        (socket.AF_INET6, _has_default_route6, "2001:db8::1"),
    ):
        if routes():
            # Connecting a datagram socket sends nothing, but makes the kernel choose the source address.
            with socket.socket(family, socket.SOCK_DGRAM) as probing:
                probing.connect((probe, 9))
                return str(probing.getsockname()[0])
    raise OSError("could not find default route")


def _has_default_route4() -> bool:
    return any(line.split()[1:2] == ["00000000"] and line.split()[7:8] == ["00000000"] for line in _lines("route"))


def _has_default_route6() -> bool:
    zero = "0" * 32
    return any(line.split()[0:2] == [zero, "00"] and line.split()[-1] != "lo" for line in _lines("ipv6_route"))


def _lines(name: str) -> list[str]:
    try:
        with open(f"/proc/net/{name}") as file:
            return file.read().splitlines()
    except OSError:
        return []


def with_default_host(config: Config, host: str) -> tuple[Config, bool]:
    """Replace the default advertised URLs and the default initial cluster with values that describe this member.

    If the member listens on 0.0.0.0 and the matching advertised URL has its default value, the member advertises
    ``host`` instead. Client URLs and peer URLs are handled separately.

    If --name is set but --initial-cluster has its default value, the initial cluster becomes this member alone, with
    the member's name and advertised peer URLs. This replacement happens even if ``host`` is empty.

    Args:
        config: The configuration of the member.
        host: This machine's default address, or an empty string if that address is unknown.

    Returns:
        The new configuration, and whether an advertised URL was replaced.
    """
    used = False
    advertised = config.initial_advertise_peer_urls
    if host and _needs_default_host(config.listen_peer_urls, advertised, "initial-advertise-peer-urls"):
        port = config.listen_peer_urls[0].port
        config = config._replace(initial_advertise_peer_urls=(Url("http", f"{host}:{port}", ""),))
        used = True
    if config.name != "default" and config.initial_cluster == FLAGS["initial-cluster"].default:
        config = config._replace(initial_cluster=single_node_cluster(config.name, config.initial_advertise_peer_urls))
    if host and _needs_default_host(config.listen_client_urls, config.advertise_client_urls, "advertise-client-urls"):
        port = config.listen_client_urls[0].port
        config = config._replace(advertise_client_urls=(Url("http", f"{host}:{port}", ""),))
        used = True
    return config, used


def _needs_default_host(listening: tuple[Url, ...], advertised: tuple[Url, ...], flag: str) -> bool:
    return advertised == FLAGS[flag].default and listening[0].hostname == "0.0.0.0"
