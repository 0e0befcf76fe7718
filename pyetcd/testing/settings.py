"""The configuration of an embedded server: etcd's flags, with defaults that suit tests."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence

from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.config import Config, build_config
from pyetcd.operations.config.validate import check_settings
from pyetcd.operations.logs.logger import Logger, LogOutput

SPEED_FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4")
"""Flags for speed. Embedded servers cannot simulate power loss, and test passwords do not need a 100 ms hash."""
LOCAL_HOST_NAMES = ("localhost", "127.0.0.1", "host.docker.internal", "host.containers.internal")


def config_from_flags(flags: Sequence[str]) -> Config:
    """Build the configuration from ``flags``. If a flag is repeated, the last value applies.

    Raises UsageError if a flag is unknown or malformed, and ConfigError if etcd would reject the configuration.
    """
    settings = parse_command_line((*SPEED_FLAGS, *flags))
    check_settings(settings, Logger(LogOutput([])))  # discard the warnings, which are meant for production
    return build_config(settings)


def client_flags(url: str) -> list[str]:
    """Return the flags that set the member's client URL."""
    return [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]


def peer_flags(name: str, peers: Mapping[str, str]) -> list[str]:
    """Return the cluster flags of the member ``name``. ``peers`` maps each member's name to its peer URL."""
    return [
        f"--name={name}",
        f"--listen-peer-urls={peers[name]}",
        f"--initial-advertise-peer-urls={peers[name]}",
        f"--initial-cluster={','.join(map('='.join, peers.items()))}",
    ]


def cross_site_protection_flags(port: int, flags: Sequence[str]) -> list[str]:
    """Return the server flags that prevent websites from reading the server's data through a browser.

    etcd's defaults allow such reads. The returned flags restrict cross-origin requests (--cors) and the accepted host
    names (--host-whitelist). If the user's ``flags`` include --listen-client-urls, the host names are not restricted,
    because only the user knows which host names the clients use.
    """
    cors = f"--cors=http://127.0.0.1:{port}"
    if any(flag.lstrip("-").startswith("listen-client-urls") for flag in flags):
        return [cors]
    return [cors, f"--host-whitelist={','.join((*LOCAL_HOST_NAMES, socket.gethostname()))}"]
