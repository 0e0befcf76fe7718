"""Give each member a disk and a network namespace.

Some faults need capabilities that the host may lack, such as mounting a disk. This module also records which of those
capabilities are missing.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

from pyetcd.launch.temp_directory import TemporaryFolder

from ...targets.interrupts import uninterrupted
from .disk import Disk, PowerLossDisk
from .disk_stall import check_stall_support
from .namespaces import has_private_namespace
from .network import Machine, make_machines
from .system_commands import UnsupportedHost

NAMES = "abcdefg"


class Requirement(Enum):
    """A capability that a fault requires of the machine or of the server."""

    MEMBERS = auto()
    DISK = auto()
    POWER = auto()
    NETWORK = auto()
    THIN_LINE = auto()
    REFUSALS = auto()
    STALLS = auto()
    ETCD_FLAGS = auto()
    DEFRAGMENT = auto()
    ALL_CALLS = auto()
    LEASES = auto()


class MemberSandbox(NamedTuple):
    """The directory, disk and network in which one member runs. The member is named after its directory."""

    folder: Path
    disk: Disk | None
    machine: Machine | None


class Sandbox:
    """The test environment of a cluster: a temporary directory, and a disk and a network for each member.

    Some faults need a capability, such as separate networks, that this machine may not have. ``unsupported`` maps each
    missing capability (a Requirement) to the reason why it is missing.
    """

    def __init__(self, members: int) -> None:
        self.unsupported: dict[Requirement, str] = {}
        self._directory = TemporaryFolder("hunt-")
        directories = [self._directory.path / name for name in NAMES[:members]]
        self.members = list(map(MemberSandbox, directories, map(self._disk, directories), self._machines(members)))
        with self._record_if_unsupported(Requirement.STALLS, "stalling a disk requires strace and namespaces"):
            check_stall_support()

    def _disk(self, folder: Path) -> Disk | None:
        for requirement, kind in ((Requirement.POWER, PowerLossDisk), (Requirement.DISK, Disk)):
            with self._record_if_unsupported(requirement, "mounting a test disk requires Linux and root privileges"):
                if not has_private_namespace("mounts"):
                    raise UnsupportedHost("Linux namespaces are not available")
                return kind(folder)
        return None

    def _machines(self, count: int) -> Sequence[Machine | None]:
        machines: list[Machine] = []
        with self._record_if_unsupported(Requirement.NETWORK, "cannot create a network namespace for each member"):
            machines = make_machines(count)
            with self._record_if_unsupported(Requirement.THIN_LINE, "bandwidth cannot be limited"):
                machines[0].limit_bandwidth("1mbit")
                machines[0].restore_bandwidth()
            with (
                self._record_if_unsupported(Requirement.REFUSALS, "connections cannot be refused"),
                machines[0].refused_by(machines[-1]),
            ):
                pass
        return machines or [None] * count

    @contextmanager
    def _record_if_unsupported(self, requirement: Requirement, reason: str) -> Iterator[None]:
        try:
            yield
        except UnsupportedHost as problem:
            self.unsupported[requirement] = f"{reason} ({problem})"

    def close(self) -> None:
        with uninterrupted():
            for sandbox in self.members:
                if sandbox.disk is not None:
                    sandbox.disk.close()
            self._directory.remove()
