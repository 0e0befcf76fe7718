"""``pyetcd backup run`` as a process beside an etcd, and the other verbs of the command."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

from pyetcd.backup.archive import Archive
from pyetcd.backup.contents import as_dict
from pyetcd.backup.storage.folder import Folder

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.launch.program import Program

PATIENCE = 120.0


def backup(*words: str) -> subprocess.CompletedProcess[str]:
    """Run a verb to its end."""
    return subprocess.run([*PYETCD, "backup", *words], capture_output=True, text=True, timeout=PATIENCE)


def contents(archive: Path) -> dict[str, Any]:
    """Return what ``list --json`` says."""
    return as_dict(Archive(Folder(archive)))


class Archiver(Program):
    """Records ``source`` into ``archive``."""

    def __init__(self, source: str, archive: Path, flags: Sequence[str] = ()) -> None:
        super().__init__(PYETCD, archive.with_name(f"{archive.name}-log"), flags)
        self.source = source
        self.archive = archive

    def arguments(self) -> list[str]:
        return [*self.command, "backup", "run", f"--from={self.source}", str(self.archive), *self.flags]

    def is_ready(self) -> bool:
        """Whether there is something to restore."""
        return bool(list(self.archive.glob("base_*"))) and bool(list(self.archive.glob("changes_*")))

    def last_revision(self) -> int:
        """Return the newest revision that can be restored."""
        return max((each["last_revision"] for each in contents(self.archive)["restorable"]), default=0)

    def wait_for(self, revision: int) -> None:
        """Return when a revision is in the archive."""
        give_up = time.monotonic() + PATIENCE
        while self.last_revision() < revision:
            assert time.monotonic() < give_up, f"revision {revision} has not come: {self.log_text()}"
            time.sleep(0.2)

    def wait_until(self, moment: float) -> None:
        """Return when the archive knows how it was at a moment, in seconds since 1970."""
        give_up = time.monotonic() + PATIENCE
        while datetime.fromisoformat(contents(self.archive)["safe_until"]).timestamp() <= moment:
            assert time.monotonic() < give_up, f"the archive does not get on: {self.log_text()}"
            time.sleep(0.2)
