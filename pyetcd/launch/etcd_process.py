"""Run an etcd as a process of its own: pyetcd, or any command that takes etcd's flags."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import NamedTuple

from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from pyetcd.launch.python import python_module

NAME = "default"
PYETCD = python_module("pyetcd.cli.main")
ANSWER_SECONDS = 2.0
UNDECIDED = {"etcdcluster": ("not_decided", "3.0.0"), "storage": ("unknown", "3.5.0")}
"""The answers of ``/version`` in the first moments of a new cluster."""


class Advertised(NamedTuple):
    """The URLs a member gives to others.  Its id and its cluster's are made of them."""

    client: str
    peer: str

    def flags(self) -> list[str]:
        """Return the flags of a cluster with one member."""
        return [
            f"--name={NAME}",
            f"--advertise-client-urls={self.client}",
            f"--initial-advertise-peer-urls={self.peer}",
            f"--initial-cluster={NAME}={self.peer}",
        ]


LOCALHOST = Advertised("http://localhost:2379", "http://localhost:2380")
"""URLs for servers whose answers are compared: the same ones make the same ids, whatever the ports are."""


class EtcdProcess(Program):
    """One member on free ports of 127.0.0.1.  Its data outlives ``stop`` and ``kill``.

        with EtcdProcess() as etcd:
            client = connect(etcd.endpoint)
            etcd.kill()
            etcd.start()

    ``command``: with its own flags, if any.  ``folder``: for its data and its log; without one they go with ``close``.
    ``flags`` may replace any that are given here, as etcd goes by the last of two.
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
        """The address for clients, as ``host:port``."""
        return f"{self.host}:{self.client_port}"

    @property
    def url(self) -> str:
        return f"http://{self.endpoint}"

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
        """Return whether it serves clients, and the cluster has decided on its versions, a moment later."""
        versions = self._versions()
        return bool(versions) and all(versions.get(name) not in UNDECIDED[name] for name in UNDECIDED)

    def _versions(self) -> dict[str, str]:
        """Return the versions it tells; none while it does not answer."""
        connection = HTTPConnection(self.endpoint, timeout=ANSWER_SECONDS)
        try:
            connection.request("GET", "/version")
            return dict(json.loads(connection.getresponse().read()))
        except (OSError, HTTPException, ValueError):
            return {}
        finally:
            connection.close()
