"""The file operations that durability depends on. Tests replace them to inject failures and torn writes."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from errno import EINVAL, ENOSPC, ENOSYS, ENOTTY, EOPNOTSUPP, EPERM

from pyetcd.errors import naming

_CHUNK = 1 << 20
_UNSUPPORTED_ERRNOS = frozenset((EINVAL, ENOSYS, ENOTTY, EOPNOTSUPP, EPERM))
"""The errors that operating systems, file systems and sandboxes return for unsupported system calls."""


class FileOps:
    """File operations on a real disk.

    Args:
        durable: False to skip every sync (--unsafe-no-fsync).
        check_in_place: A function that is called before a file is created, renamed or removed. The function must raise
            OSError if the data directory has been removed or replaced, so that this server never changes another
            server's files. See ``DataDirectory.check_in_place``.
    """

    def __init__(self, *, durable: bool = True, check_in_place: Callable[[], None] = lambda: None) -> None:
        self.durable = durable
        self.check_in_place = check_in_place
        self._sync_flag = getattr(os, "RWF_DSYNC", 0) if durable else 0

    def write(self, fd: int, data: bytes, offset: int) -> None:
        """Write all of ``data`` at ``offset`` and return when it is on disk.

        If the kernel supports it, the data is written and synced in a single system call. The thread then has to
        reacquire the GIL only once.

        Raises OSError if the write or the sync fails, for example because the disk is full.
        """
        if self._sync_flag:
            try:
                written = os.pwritev(fd, (data,), offset, self._sync_flag)
            except OSError as error:
                if error.errno not in _UNSUPPORTED_ERRNOS:
                    raise _add_filename(error, fd) from None
                self._sync_flag = 0  # unsupported on gVisor and Linux before 4.7, so use two system calls from now on
                return self.write(fd, data, offset)
            if written == len(data):
                return
            data, offset = data[written:], offset + written
        with _filename_in_errors(fd):
            while data:
                written = os.pwrite(fd, data, offset)
                if written == 0:
                    raise OSError(ENOSPC, os.strerror(ENOSPC))
                data, offset = data[written:], offset + written
        self.sync(fd)

    def sync(self, fd: int) -> None:
        """Sync the data and the size of the file ``fd`` to disk, and block until the sync is complete."""
        if self.durable:
            with _filename_in_errors(fd):
                _sync(fd, getattr(os, "fdatasync", os.fsync))

    def sync_directory(self, path: str) -> None:
        """Block until all file creations, renames and removals in the directory ``path`` are on disk."""
        if not self.durable:
            return
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            _sync(fd, os.fsync)
        finally:
            os.close(fd)

    def allocate(self, fd: int, size: int) -> None:
        """Preallocate the first ``size`` bytes of the file. Existing data is kept, and new space reads as zeros."""
        if hasattr(os, "posix_fallocate"):
            try:
                os.posix_fallocate(fd, 0, size)
                return
            except OSError as error:
                if error.errno not in _UNSUPPORTED_ERRNOS:
                    raise _add_filename(error, fd) from None
        self.truncate(fd, max(size, os.fstat(fd).st_size))

    def truncate(self, fd: int, size: int) -> None:
        """Make the file ``size`` bytes long."""
        with _filename_in_errors(fd):
            os.ftruncate(fd, size)

    def rename(self, source: str, target: str) -> None:
        """Rename a file, replacing any existing ``target``."""
        self.check_in_place()
        os.rename(source, target)

    def remove(self, path: str) -> None:
        """Remove a file if it exists."""
        self.check_in_place()
        with suppress(FileNotFoundError):
            os.unlink(path)

    def write_file(self, path: str, data: bytes, mode: int = 0o600) -> None:
        """Write a small file in full, and sync it."""
        self.check_in_place()
        fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
        try:
            self.write(fd, data, 0)
        finally:
            os.close(fd)

    def copy(self, source: str, target: str) -> None:
        """Copy a file without syncing the copy."""
        with open(source, "rb") as old, naming(target), open(target, "wb", opener=_private) as new:
            while chunk := old.read(_CHUNK):
                new.write(chunk)


@contextmanager
def _filename_in_errors(fd: int) -> Iterator[None]:
    """Add the file name to any OSError, because errors from system calls on a descriptor have no file name."""
    try:
        yield
    except OSError as error:
        raise _add_filename(error, fd) from None


def _add_filename(error: OSError, fd: int) -> OSError:
    with suppress(OSError):
        if hasattr(fcntl, "F_GETPATH"):
            error.filename = os.fsdecode(fcntl.fcntl(fd, fcntl.F_GETPATH, bytes(1024)).rstrip(b"\0"))
        else:
            error.filename = os.readlink(f"/proc/self/fd/{fd}")
    return error


def _sync(fd: int, sync: Callable[[int], None]) -> None:
    """Sync a file. On macOS, fsync leaves the data in the drive's cache, so F_FULLFSYNC is used."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            return
        except OSError as error:  # for example, on a network file system
            if error.errno not in _UNSUPPORTED_ERRNOS:
                raise
    sync(fd)


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
