"""Refers to directories by file descriptor, so that a server writes only into the directory that it opened.

Suppose that a user removes the data directory of a running server, and starts a second server with the same path. If
the first server used ordinary paths, it would now write to the second server's files.

On Linux, the server therefore uses paths such as /proc/self/fd/7/wal, where 7 is a descriptor of the open directory.
Such a path keeps referring to the original directory. The path also works for RocksDB, which accepts no descriptors and
opens files on its own threads.

A system without /proc has to use ordinary paths. The only protection on such a system is
DataDirectory.check_in_place().
"""

from __future__ import annotations

import os
import re
from typing import Final

_PROC_FD_PATH: Final = re.compile(r"/proc/self/fd/\d+")


class DirectoryHandle:
    """A handle that keeps a directory open, and provides a path that always refers to that directory.

    Until ``close`` is called, ``path`` stays valid even if the directory is renamed, hidden by a mount or replaced. The
    constructor raises OSError if the directory cannot be opened.
    """

    def __init__(self, path: str) -> None:
        self.descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        proc_path = f"/proc/self/fd/{self.descriptor}"
        self.path = proc_path if refers_to(proc_path, self.descriptor) else path

    def close(self) -> None:
        """Close the descriptor, which invalidates ``path``."""
        os.close(self.descriptor)


def refers_to(path: str, descriptor: int) -> bool:
    """Return whether ``path`` refers to the file that is open as ``descriptor``."""
    try:
        return os.path.samestat(os.stat(path), os.fstat(descriptor))
    except OSError:
        return False


def resolve_fd_paths(text: object) -> str:
    """Replace each path of the form /proc/self/fd/N in ``text`` with the current name of that directory.

    The descriptors must still be open.
    """
    return _PROC_FD_PATH.sub(_name, str(text))


def _name(proc_path: re.Match[str]) -> str:
    try:
        return os.readlink(proc_path[0])
    except OSError:
        return proc_path[0]
