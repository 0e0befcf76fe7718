"""A temporary directory that is deleted only by the process that created it."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from weakref import finalize


class TemporaryFolder:
    """A directory that exists until ``remove`` is called or the process exits.

    Unlike with Python's TemporaryDirectory, only the process that created the directory deletes it. A forked child that
    exits first therefore leaves the parent's directory in place.
    """

    def __init__(self, prefix: str) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=prefix))
        self.remove = finalize(self, _remove, self.path, os.getpid())


def _remove(path: Path, owner: int) -> None:
    if os.getpid() == owner:
        shutil.rmtree(path, ignore_errors=True)
