"""Write files that survive a power loss. The files are replaced atomically and are readable only by their owner."""

from __future__ import annotations

import os
from errno import EINVAL, ENOSYS, ENOTSUP
from pathlib import Path

from pyetcd.errors import naming


def write_atomically(path: Path, text: str) -> None:
    """Replace a file atomically and durably. If the write fails, the OSError includes the file name."""
    with naming(path):
        replace(path, text)
        sync_directory(path.parent)


def replace(path: Path, text: str) -> None:
    """Replace the file at ``path`` with a new file that is synced to disk.

    Raises OSError if the file cannot be written or renamed. In that case, ``path`` is unchanged.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    scratch = path.with_name(path.name + ".new")
    descriptor = os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        with open(descriptor, "w") as file:
            file.write(text + "\n")
            file.flush()
            os.fsync(descriptor)
        os.replace(scratch, path)
    except OSError:
        scratch.unlink(missing_ok=True)
        raise


def append_line(path: Path, text: str) -> None:
    """Append a line to a file, and create the file if it is missing. The write is not synced."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "w") as file:
        file.write(text + "\n")


def sync_directory(path: Path) -> None:
    """Sync a directory, so that renames in it are durable.

    Do nothing on a file system that cannot sync directories, such as some network and FUSE file systems.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as problem:
        if problem.errno not in (EINVAL, ENOSYS, ENOTSUP):
            raise
    finally:
        os.close(descriptor)
