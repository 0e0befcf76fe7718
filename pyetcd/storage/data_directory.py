"""Creates and locks the data directory, which has etcd's layout (docs/protocol/files.md#data-directory).

member/            0700
  lock             flock, held while a server runs
  wal/             the WAL, unless --wal-dir is set
  snap/            %016x-%016x.snap, written at checkpoints
  snap/rocks/      the database (etcd uses the bbolt file snap/db instead)
"""

from __future__ import annotations

import fcntl
import os
import shutil
from errno import ESTALE
from typing import Final

from pyetcd.storage.directory_handle import DirectoryHandle, refers_to, resolve_fd_paths
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.replace_database import DATABASE_DIR, PARTIAL, recover_replacement
from pyetcd.storage.wal_reader import list_segments

INHERITED_LOCK_VARIABLE: Final = "PYETCD_HELD_DIRECTORY"
"""The environment variable that passes the directory's lock descriptor to a process started with execv."""
LOCK_LOOKUPS: Final = 5


class DirectoryInUse(Exception):
    """Another process is using this data directory."""


class DataDirectory:
    """A data directory that this process has opened and locked.

    The constructor creates the directory if necessary. It raises DirectoryInUse if another process holds the lock, and
    OSError if the directory cannot be created.

    The attributes ``member``, ``wal``, ``snap`` and ``database`` are the paths of subdirectories. On Linux, these paths
    start with ``/proc/self/fd/N``, so they stay valid if the data directory is renamed. Use
    directory_handle.resolve_fd_paths() to convert such a path for display.
    """

    def __init__(self, path: str, wal_dir: str = "", member: str = "") -> None:
        """Open and lock the data directory ``path``.

        Args:
            member: The directory for the server's files, if it is not ``<path>/member``. server/datadir/import_etcd.py
                sets this argument when it imports etcd data.
        """
        self.path = path
        self._name = member or os.path.join(path, "member")
        create_directory(path)
        self._handles: list[DirectoryHandle] = []
        self.member = self._open_directory(self._name)
        try:
            self._lock = lock(path, self.member)
        except BaseException:
            self._handles[0].close()
            raise
        self.snap = os.path.join(self.member, "snap")
        create_directory(self.snap)
        recover_replacement(self.snap, FileOps())
        self.database = self._open_directory(os.path.join(self.snap, DATABASE_DIR))
        self.wal = os.path.join(self.member, "wal")
        if wal_dir:
            directory, name = os.path.split(os.path.abspath(wal_dir))
            self.wal = os.path.join(self._open_directory(directory), name)

    def _open_directory(self, path: str) -> str:
        """Open a directory, creating it if necessary, and return a path that refers to it by file descriptor.

        Such a path (``/proc/self/fd/N``) stays valid if the directory is renamed. On a system without /proc, the result
        is an ordinary path.
        """
        create_directory(path)
        self._handles.append(DirectoryHandle(path))
        return self._handles[-1].path

    def new_database_dir(self) -> str:
        """Create an empty directory for a new database, and return its path.

        When the new database is complete, call replace_database.install_database() to replace the old database.
        """
        shutil.rmtree(os.path.join(self.snap, PARTIAL), ignore_errors=True)
        return self._open_directory(os.path.join(self.snap, PARTIAL))

    @property
    def is_new(self) -> bool:
        """True if no member has run in this directory, which means that there is no WAL."""
        return not list_segments(self.wal)

    @property
    def is_in_place(self) -> bool:
        """True if the data directory still contains the lock file that this process has locked.

        A missing or different lock file indicates that the directory was removed or replaced. Further writes would then
        be lost or would go to another server's files.
        """
        return refers_to(os.path.join(self.member, "lock"), self._lock)

    @property
    def relocation_error(self) -> str:
        """A message that says how the directory was removed, replaced or moved, or "" if it is still in place."""
        if not self.is_in_place:
            return (
                f"{self._name} was removed or replaced while the server was running, so the server can no longer store "
                "data"
            )
        if not refers_to(self._name, self._handles[0].descriptor):
            return (
                f"{self._name} was moved or covered by a mount while the server was running. The server's data is now "
                f"at {resolve_fd_paths(self.member)}. Move the data back or remove the mount before you restart the "
                "server"
            )
        return ""

    def check_in_place(self) -> None:
        """Raise OSError if the directory has been removed or replaced."""
        if not self.is_in_place:
            raise OSError(ESTALE, "the data directory was removed or replaced while the server was running", self._name)

    def close(self) -> None:
        """Release the lock, so that the next server can start."""
        os.close(self._lock)
        for held in self._handles:
            held.close()


def lock(path: str, member: str, flags: int = os.O_RDWR | os.O_CREAT) -> int:
    """Lock the file ``<member>/lock``, and return the file descriptor. Closing the descriptor releases the lock.

    Raises DirectoryInUse if the file is already locked, or OSError if the file cannot be opened or locked.

    Args:
        path: The path of the data directory, which is used only in the error message.
        member: The path of the directory that contains the lock file.
        flags: The flags for ``os.open``.
    """
    name = os.path.join(member, "lock")
    fd = os.open(name, flags, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        raise DirectoryInUse(
            f"data directory {path} is in use by another server (lock on {resolve_fd_paths(name)}). Stop that server, "
            "or use a different --data-dir"
        ) from None
    return fd


def create_directory(directory: str, *, exist_ok: bool = True) -> None:
    """Create a directory with mode 0700, and its missing parents, durably. An existing directory is left unchanged."""
    if exist_ok and os.path.isdir(directory):
        return
    changed = [os.path.dirname(os.path.abspath(directory))]
    while not os.path.exists(changed[-1]):
        changed.append(os.path.dirname(changed[-1]))
    os.makedirs(directory, 0o700)
    for parent in changed:
        FileOps().sync_directory(parent)


# -- the directory as a whole ---------------------------------------------------------------------------------------


def lock_directory(path: str) -> int:
    """Lock a data directory against all other processes, and return the file descriptor that holds the lock.

    Closing the descriptor releases the lock. A missing directory is created. Every command that serves, migrates,
    restores or checks a data directory takes this lock before reading the directory.

    The lock is on the directory itself, not on a file. The lock therefore survives a rename or the replacement of
    subdirectories. No lock file is left behind, even after a crash.

    Raises DirectoryInUse if another process holds the lock, and OSError if the directory cannot be created or opened.
    """
    fd = _inherited_lock(path)
    while fd is None:
        create_directory(path)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        if not _try_lock(fd):
            process = _holder(fd)
            os.close(fd)
            by = f"process {process}" if process else "another process"
            raise DirectoryInUse(f"data directory {path} is in use by {by}")
        if not _is_at(fd, path):  # the previous lock holder moved or removed the directory
            os.close(fd)
            fd = None
    return fd


def keep_lock_across_exec(fd: int) -> None:
    """Keep the directory lock ``fd`` held when this process replaces itself with execv.

    When the new program calls ``lock_directory``, it reuses the inherited lock.
    """
    os.set_inheritable(fd, True)
    os.environ[INHERITED_LOCK_VARIABLE] = str(fd)


def _inherited_lock(path: str) -> int | None:
    number = os.environ.pop(INHERITED_LOCK_VARIABLE, "")
    if not number.isdecimal() or not _is_at(int(number), path) or not _try_lock(int(number)):
        return None
    os.set_inheritable(int(number), False)
    return int(number)


def _try_lock(fd: int) -> bool:
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _is_at(fd: int, path: str) -> bool:
    try:
        return os.path.samestat(os.fstat(fd), os.stat(path))
    except OSError:
        return False


def lock_holder(path: str) -> int:
    """Return the PID of the process that has locked the directory, or 0 if no lock holder is found."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        return _holder(fd)
    finally:
        os.close(fd)


def _holder(fd: int) -> int:
    """Return the ID of the process that has locked the file ``fd``, or 0 if the kernel does not list such a process."""
    found = os.fstat(fd)
    file_id = f"{os.major(found.st_dev):02x}:{os.minor(found.st_dev):02x}:{found.st_ino}"
    # Try several times, because a read of /proc/locks can miss a lock. The kernel produces the file in chunks. If other
    # locks are released between two chunks, the later lines move up and some of them are skipped.
    for _ in range(LOCK_LOOKUPS):
        for fields in map(str.split, _listed_locks()):
            if fields[-3] == file_id:
                return max(int(fields[-4]), 0)  # A lock that is held in another container has no process ID.
    return 0


def _listed_locks() -> list[str]:
    try:
        with open("/proc/locks", encoding="ascii") as locks:
            return locks.readlines()
    except OSError:
        return []
