"""Run ``pyetcd`` with injected disk-full errors on the migration's own files.

usage: PYETCD_DISK=DIR python -m tests.migrate.failing_disk migrate start ...

If the file DIR/full exists, it contains the number of write operations that still succeed. DIR/refused is created when
an operation fails.
"""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from threading import Lock
from typing import Any

from pyetcd.base import durable_files
from pyetcd.cli.main import main


class GuardedDisk:
    """Replaces the ``os`` module, and calls ``change`` before each operation that writes a file."""

    def change(self) -> None:
        """Return to allow the operation, or raise OSError to make it fail."""
        raise NotImplementedError

    def __getattr__(self, name: str) -> Any:
        return getattr(os, name)

    def open(self, path: Path, flags: int, mode: int = 0o777) -> int:
        if flags & os.O_CREAT:
            self.change()
        return os.open(path, flags, mode)

    def fsync(self, descriptor: int) -> None:
        self.change()
        os.fsync(descriptor)

    def replace(self, old: Path, new: Path) -> None:
        self.change()
        os.replace(old, new)


class FailingDisk(GuardedDisk):
    """Fails write operations when the counter in the file ``full`` has reached zero."""

    def __init__(self, folder: Path) -> None:
        self.full, self.refused = folder / "full", folder / "refused"
        self.lock = Lock()

    def change(self) -> None:
        with self.lock:
            try:
                counter = self.full.open("r+")  # opening it again for the write could undo the test's deletion
            except FileNotFoundError:
                return
            with counter:
                if left := int(counter.read()):
                    counter.seek(0)
                    counter.write(str(left - 1))
                    counter.truncate()
                    return
        self.refused.touch()
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


if __name__ == "__main__":
    durable_files.os = FailingDisk(Path(os.environ["PYETCD_DISK"]))  # type: ignore[attr-defined]
    sys.exit(main())
