"""Give each member the best disk and network that this machine allows, and say what it does not."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

from pyetcd.launch.folder import TemporaryFolder

from ...target import uninterrupted
from .disk import Disk, PoweredDisk
from .namespaces import has_own
from .network import Machine, make_machines
from .system import SystemRefuses

NAMES = "abcdefg"


class Need(Enum):
    """What a fault needs of the machine or of the server."""

    MEMBERS = auto()
    DISK = auto()
    POWER = auto()
    NETWORK = auto()
    THIN_LINE = auto()
    ETCD_FLAGS = auto()
    DEFRAGMENT = auto()
    ALL_CALLS = auto()


class Place(NamedTuple):
    """Where one member runs; it is called as its folder is."""

    folder: Path
    disk: Disk | None
    machine: Machine | None


class Site:
    """Places for members, in a temporary folder.  ``lacks`` has the reason for each need that is not met."""

    def __init__(self, members: int) -> None:
        self.lacks: dict[Need, str] = {}
        self._folder = TemporaryFolder("hunt-")
        folders = [self._folder.path / name for name in NAMES[:members]]
        self.places = list(map(Place, folders, map(self._disk, folders), self._machines(members)))

    def _disk(self, folder: Path) -> Disk | None:
        for need, kind in ((Need.POWER, PoweredDisk), (Need.DISK, Disk)):
            with self._trying(need, "no such disk can be made here, which needs root on Linux"):
                if not has_own("mounts"):
                    raise SystemRefuses("no right to make namespaces")
                return kind(folder)
        return None

    def _machines(self, count: int) -> Sequence[Machine | None]:
        machines: list[Machine] = []
        with self._trying(Need.NETWORK, "the members share one network"):
            machines = make_machines(count)
            with self._trying(Need.THIN_LINE, "no line can be slowed down here"):
                machines[0].slow_down("1mbit")
                machines[0].speed_up()
        return machines or [None] * count

    @contextmanager
    def _trying(self, need: Need, otherwise: str) -> Iterator[None]:
        try:
            yield
        except SystemRefuses as problem:
            self.lacks[need] = f"{otherwise} ({problem})"

    def close(self) -> None:
        with uninterrupted():
            for place in self.places:
                if place.disk is not None:
                    place.disk.close()
            self._folder.remove()
