"""Run the etcd server in which the Kubernetes API server stores its data, as a single node or as a cluster.

The API server is configured with the endpoints of all members.
"""

from __future__ import annotations

import json
import urllib.request
from pathlib import Path

from pyetcd.launch.etcd_cluster import form_cluster, start_members
from pyetcd.launch.etcd_process import LOCALHOST, EtcdProcess
from pyetcd.launch.program import NotReady

from .processes import ScenarioFailed, cpu_seconds_of


class EtcdBackend:
    """The etcd server or cluster in which the Kubernetes API server stores its data.

    Each member listens on its own ports, and keeps its data when it is restarted. A method raises ScenarioFailed if a
    member that it starts does not become healthy.
    """

    def __init__(self, command: str, folder: Path, members: int = 1) -> None:
        self._members = [Member(command, folder, f"store{number}") for number in range(members)]
        self.urls = [member.url for member in self._members]
        self._cpu_before_kills = 0.0
        if members == 1:
            self._members[0].advertised = LOCALHOST  # etcd and pyetcd then compute the same IDs.
        else:
            form_cluster({member.name: member for member in self._members})

    def start(self) -> None:
        _start(*self._members)

    def stop(self) -> None:
        for member in self._members:
            member.stop()

    def kill_leader(self) -> None:
        """Kill the leader with SIGKILL, restart that member, and wait until the member is healthy."""
        leader = next(member for member in self._members if member.is_leader())
        self._cpu_before_kills += cpu_seconds_of(leader.process)
        leader.kill()
        _start(leader)

    def cpu_seconds(self) -> float:
        return self._cpu_before_kills + sum(cpu_seconds_of(member.process) for member in self._members)


class Member(EtcdProcess):
    """One member process of the etcd cluster behind the API server."""

    def __init__(self, command: str, folder: Path, name: str) -> None:
        super().__init__(command, folder)
        self.name, self.data_dir, self.log = name, folder / name, folder / f"{name}.log"

    def is_leader(self) -> bool:
        with urllib.request.urlopen(f"{self.url}/v3/maintenance/status", b"{}", timeout=30) as response:
            status = json.load(response)
        return bool(status["leader"] == status["header"]["member_id"])

    def is_ready(self) -> bool:
        """Return whether the member is healthy, which requires a leader."""
        try:
            with urllib.request.urlopen(f"{self.url}/health", timeout=2) as response:
                return bool(response.status == 200)
        except OSError:
            return False


def _start(*members: Member) -> None:
    try:
        start_members(members)
    except NotReady as error:
        raise ScenarioFailed(error.sentence) from None
