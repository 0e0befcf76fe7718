"""Run pyetcd, or any command that accepts etcd's flags, as a subprocess."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import NamedTuple

from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from pyetcd.launch.python_subprocess import python_module

NAME = "default"
PYETCD = python_module("pyetcd.cli.main")
RESPONSE_SECONDS = 2.0
UNDECIDED = {"etcdcluster": ("not_decided", "3.0.0"), "storage": ("unknown", "3.5.0")}
"""The placeholder values that ``/version`` reports until a new cluster has determined its versions."""


def identity_flags(name: str, peers: Mapping[str, str]) -> list[str]:
    """Return the flags that determine the ID of the member ``name``. ``peers`` has each member's peer URL by name."""
    return [
        f"--name={name}",
        f"--initial-advertise-peer-urls={peers[name]}",
        f"--initial-cluster={','.join(map('='.join, peers.items()))}",
    ]


class Advertised(NamedTuple):
    """The URLs that a member advertises. The member ID and the cluster ID are derived from them."""

    client: str
    peer: str

    def flags(self) -> list[str]:
        """Return the etcd flags that start a single-node cluster with these advertised URLs."""
        return [*identity_flags(NAME, {NAME: self.peer}), f"--advertise-client-urls={self.client}"]


LOCALHOST = Advertised("http://localhost:2379", "http://localhost:2380")
"""The URLs to advertise when the responses of two servers are compared.

Servers that advertise the same URLs get the same member ID and cluster ID, regardless of their actual ports.
"""


class SingleNodeProcess(Program):
    """A single-node server that runs as a subprocess on free ports of 127.0.0.1.

    The public subclass ``pyetcd.testing.EtcdProcess`` adds clients, and documents the arguments and attributes.
    """

    host = "127.0.0.1"

    def __init__(
        self,
        command: str | Sequence[str] = PYETCD,
        folder: Path | None = None,
        flags: Sequence[str] = (),
        *,
        environment: Mapping[str, str] | None = None,
        advertised: Advertised | None = None,
    ) -> None:
        super().__init__(command, folder, flags, environment)
        self.client_port, self.peer_port = free_port(), free_port()
        self.advertised = advertised or Advertised(f"http://{self.endpoint}", f"http://127.0.0.1:{self.peer_port}")
        self.data_dir = self.folder / "data"

    @property
    def endpoint(self) -> str:
        """The client address as ``host:port``."""
        return f"{self.host}:{self.client_port}"

    @property
    def url(self) -> str:
        """The client URL."""
        return f"http://{self.endpoint}"

    @property
    def peer_url(self) -> str:
        """The URL for peers."""
        return f"http://{self.host}:{self.peer_port}"

    def arguments(self) -> list[str]:
        return [
            *self.command,
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls=http://{self.endpoint}",
            f"--listen-peer-urls=http://{self.host}:{self.peer_port}",
            *self.advertised.flags(),
            *self.flags,
        ]

    def is_ready(self) -> bool:
        """Return whether the server is serving clients and has determined its cluster and storage versions."""
        versions = self._versions()
        return bool(versions) and all(versions.get(name) not in UNDECIDED[name] for name in UNDECIDED)

    def _versions(self) -> dict[str, str]:
        """Return the response of ``/version``, or an empty dictionary if the server does not respond."""
        connection = HTTPConnection(self.endpoint, timeout=RESPONSE_SECONDS)
        try:
            connection.request("GET", "/version")
            return dict(json.loads(connection.getresponse().read()))
        except (OSError, HTTPException, ValueError):
            return {}
        finally:
            connection.close()


EtcdProcess = SingleNodeProcess
"""The name under which the tools, which must not depend on the client, import the class."""
