"""A temporary directory that is deleted only by the process that created it."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from weakref import finalize


class TemporaryFolder:
    """A directory that exists until ``remove`` is called or the process exits.

    A forked child has a copy of this object and can exit first. With Python's TemporaryDirectory, the child would then
    delete the directory that the parent still uses.
    """

    def __init__(self, prefix: str) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=prefix))
        self.remove = finalize(self, _remove, self.path, os.getpid())


def _remove(path: Path, owner: int) -> None:
    if os.getpid() == owner:
        shutil.rmtree(path, ignore_errors=True)
