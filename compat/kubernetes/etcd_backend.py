"""Run the etcd server in which the Kubernetes API server stores its data, as a single node or as a cluster.

The API server is configured with the endpoints of all members.
"""

from __future__ import annotations

import json
import signal
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from pyetcd.launch.etcd_process import LOCALHOST
from pyetcd.launch.ports import free_port
from pyetcd.launch.split_command_line import split_command

from .processes import Process, ScenarioFailed, wait_until

HEALTHY_SECONDS = 120.0


class MemberAddress(NamedTuple):
    """The name, client URL and peer URL of a member."""

    name: str
    client: str
    peer: str


class EtcdBackend:
    """The etcd server or cluster in which the Kubernetes API server stores its data.

    Each member listens on its own ports, and keeps its data when it is restarted.
    """

    def __init__(self, command: str, folder: Path, members: int = 1) -> None:
        ports = iter(free_port, 0)
        addresses = [
            MemberAddress(f"store{n}", *(f"http://127.0.0.1:{next(ports)}" for _ in "cp")) for n in range(members)
        ]
        self.urls = [address.client for address in addresses]
        self._members = [
            Member(address, [*split_command(command), *_flags(address, addresses)], folder) for address in addresses
        ]

    def start(self) -> None:
        """Start all members, and then wait until they are healthy. A cluster member cannot become healthy alone."""
        for member in self._members:
            member.start()
        for member in self._members:
            member.wait()

    def stop(self) -> None:
        for member in self._members:
            member.stop()

    def kill_leader(self) -> None:
        """Kill the leader with SIGKILL, restart that member, and wait until the member is healthy."""
        leader = next(member for member in self._members if member.is_leader())
        leader.stop(signal.SIGKILL)
        leader.start()
        leader.wait()

    def cpu_seconds(self) -> float:
        return sum(member.cpu_seconds() for member in self._members)


class Member(Process):
    """One member process of the etcd cluster behind the API server."""

    def __init__(self, address: MemberAddress, command: Sequence[str], folder: Path) -> None:
        listening = [f"--listen-client-urls={address.client}", f"--listen-peer-urls={address.peer}"]
        super().__init__([*command, f"--data-dir={folder / address.name}", *listening], folder / f"{address.name}.log")
        self.url = address.client

    def wait(self) -> None:
        """Wait until the member is healthy.

        Raises ScenarioFailed if the process exits, or if the member is not healthy within HEALTHY_SECONDS.
        """
        wait_until(self._healthy, f"{self.command[0]} is healthy", HEALTHY_SECONDS, 0.02)

    def is_leader(self) -> bool:
        with urllib.request.urlopen(f"{self.url}/v3/maintenance/status", b"{}", timeout=30) as response:
            status = json.load(response)
        return bool(status["leader"] == status["header"]["member_id"])

    def _healthy(self) -> bool:
        if not self.running:
            raise ScenarioFailed(
                f"{self.command[0]} exited before it became healthy: {self.log.read_text(errors='replace')[-400:]}"
            )
        try:
            with urllib.request.urlopen(f"{self.url}/health", timeout=2) as response:
                return bool(response.status == 200)
        except OSError:
            return False


def _flags(address: MemberAddress, addresses: Sequence[MemberAddress]) -> list[str]:
    """Return the command-line flags that set one member's name and advertised URLs.

    A single node advertises fixed URLs instead of its real URLs, so that etcd and pyetcd compute the same member ID and
    cluster ID. In a multi-node cluster, the members advertise their real URLs, because they must reach each other.

    Args:
        address: The name and URLs of the member.
        addresses: The names and URLs of all members, including ``address``.
    """
    if len(addresses) == 1:
        return LOCALHOST.flags()
    return [
        f"--name={address.name}",
        f"--advertise-client-urls={address.client}",
        f"--initial-advertise-peer-urls={address.peer}",
        f"--initial-cluster={','.join(f'{each.name}={each.peer}' for each in addresses)}",
    ]
