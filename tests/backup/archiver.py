"""``pyetcd backup run`` as a process beside an etcd, and the other verbs of the command."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from pyetcd.backup.archive import Archive
from pyetcd.backup.storage.directory import Folder
from pyetcd.backup.storage.location import ArchiveLocation
from pyetcd.backup.summary import as_dict

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program

PATIENCE = 120.0
KEY = bytes(range(32))


def backup(*words: str) -> subprocess.CompletedProcess[str]:
    """Run a verb to its end."""
    return subprocess.run([*PYETCD, "backup", *words], capture_output=True, text=True, timeout=PATIENCE)


def contents(archive: Path) -> dict[str, Any]:
    """Return what ``list --json`` says."""
    return as_dict(Archive(Folder(archive)))


def key_flags(folder: Path, key: bytes) -> list[str]:
    """Save a key, if there is one, and return the flag that names it."""
    if not key:
        return []
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "key").write_text(f"{key.hex()}\n")
    return [f"--key-file={folder / 'key'}"]


def scraped(port: int) -> dict[str, float]:
    """Return the metrics at a port by their names with labels."""
    with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=PATIENCE) as answer:
        lines = [line.rpartition(" ") for line in answer.read().decode().splitlines() if not line.startswith("#")]
    return {name: float(value) for name, _, value in lines}


class Archiver(Program):
    """Records ``source`` into the folder ``archive``, or into ``place``; its other files are beside that folder."""

    pause = 0.1

    def __init__(
        self, source: str, archive: Path, flags: Sequence[str] = (), place: str = "", key: bytes = b""
    ) -> None:
        super().__init__(PYETCD, archive.with_name(f"{archive.name}-log"), flags)
        self.source = source
        self.archive = archive
        self.place = ArchiveLocation(place or str(archive), key)
        self.words = [self.place.name, *key_flags(self.folder, key)]
        self.spool = self.folder / "spool"
        self.metrics_port = free_port()

    def arguments(self) -> list[str]:
        own = [f"--spool={self.spool}", f"--metrics=:{self.metrics_port}"]
        return [*self.command, "backup", "run", f"--from={self.source}", *self.words, *own, *self.flags]

    def start(self, timeout: float = PATIENCE) -> float:
        return super().start(timeout)

    def is_ready(self) -> bool:
        """Whether this process has begun, and there is something to restore."""
        return "revision" in self.log_text(self.log_start) and bool(self.last_revision() and self.read().timeline.last)

    def read(self) -> Archive:
        return Archive(self.place.readable())

    def metric(self, name: str) -> float:
        return scraped(self.metrics_port)[f"pyetcd_backup_{name}"]

    def last_revision(self) -> int:
        """Return the newest revision that can be restored."""
        return max((each.last for each in self.read().timeline.stretches()), default=0)

    def wait_for(self, revision: int) -> None:
        """Return when a revision is in the archive."""
        give_up = time.monotonic() + PATIENCE
        while self.last_revision() < revision:
            assert time.monotonic() < give_up, f"revision {revision} has not come: {self.log_text()}"
            time.sleep(0.2)

    def wait_until(self, moment: float) -> None:
        """Return when the archive knows how it was at a moment, in seconds since 1970."""
        give_up = time.monotonic() + PATIENCE
        while datetime.fromisoformat(as_dict(self.read())["safe_until"]).timestamp() <= moment:
            assert time.monotonic() < give_up, f"the archive does not get on: {self.log_text()}"
            time.sleep(0.2)
