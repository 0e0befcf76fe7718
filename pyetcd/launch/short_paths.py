"""Short paths for Unix sockets, whose addresses are limited to about 100 bytes."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

MAX_DIRECTORY_BYTES = 80  # leaves room for a socket's name


def short_temporary_directory() -> tempfile.TemporaryDirectory[str]:
    """Create a private directory whose path is short even if TMPDIR is long."""
    is_short = len(os.fsencode(tempfile.gettempdir())) <= MAX_DIRECTORY_BYTES - 20
    return tempfile.TemporaryDirectory(prefix="pyetcd-", dir=None if is_short else "/tmp")


@contextmanager
def short_alias(directory: Path) -> Iterator[str]:
    """Yield a short path that leads to ``directory``."""
    if len(os.fsencode(directory)) <= MAX_DIRECTORY_BYTES:
        yield str(directory)
    elif os.path.isdir("/proc/self/fd"):  # This works on a full or read-only disk.
        descriptor = os.open(directory, os.O_RDONLY)
        try:
            yield f"/proc/self/fd/{descriptor}"
        finally:
            os.close(descriptor)
    else:
        with short_temporary_directory() as parent:
            os.symlink(directory.absolute(), f"{parent}/d")
            yield f"{parent}/d"
