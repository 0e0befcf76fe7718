"""The data directory: etcd's layout (docs/protocol/files.md#data-directory), its permissions, and one server at a time.

member/            0700
  lock             flock, held while a server runs
  wal/             the log; --wal-dir moves it elsewhere
  snap/            %016x-%016x.snap, written at checkpoints
  snap/rocks/      the state (official etcd has a bbolt file, snap/db)
"""

from __future__ import annotations

import fcntl
import os
import shutil
from errno import ESTALE
from typing import Final

from pyetcd.storage.file_ops import Files
from pyetcd.storage.held import HeldDirectory, leads_to, readable
from pyetcd.storage.state_folder import PARTIAL, STATE, settle
from pyetcd.storage.wal_reader import list_segments

HANDED_ON: Final = "PYETCD_HELD_DIRECTORY"
"""The variable that tells a process begun by execv which descriptor locks its directory."""
LOCK_LOOKUPS: Final = 5


class DirectoryInUse(Exception):
    """Another process works on this data directory."""


class DataDirectory:
    """An opened, locked data directory; made when missing.

    Raises DirectoryInUse, and OSError when it cannot be made.  ``member``, ``wal``, ``snap`` and ``state`` lead into
    the directory that was locked, whatever becomes of its name; held.readable() turns them into names for people.
    """

    def __init__(self, path: str, wal_dir: str = "", member: str = "") -> None:
        """Take another folder in place of member/ if ``member`` names one (server/datadir/import_official.py)."""
        self.path = path
        self._name = member or os.path.join(path, "member")
        _make(path)
        self._held: list[HeldDirectory] = []
        self.member = self._hold(self._name)
        try:
            self._lock = lock(path, self.member)
        except BaseException:
            self._held[0].close()
            raise
        self.snap = os.path.join(self.member, "snap")
        _make(self.snap)
        settle(self.snap, Files())
        self.state = self._hold(os.path.join(self.snap, STATE))
        self.wal = os.path.join(self.member, "wal")
        if wal_dir:
            folder, name = os.path.split(os.path.abspath(wal_dir))
            self.wal = os.path.join(self._hold(folder), name)

    def _hold(self, path: str) -> str:
        """Open a directory, made when missing, and return a path that always leads to it."""
        _make(path)
        self._held.append(HeldDirectory(path))
        return self._held[-1].path

    def new_state(self) -> str:
        """Return the path of an empty folder for another state.

        state_folder.accept() puts it in the place of the old one.
        """
        shutil.rmtree(os.path.join(self.snap, PARTIAL), ignore_errors=True)
        return self._hold(os.path.join(self.snap, PARTIAL))

    @property
    def is_new(self) -> bool:
        """True when no member ever ran here: there is no log."""
        return not list_segments(self.wal)

    @property
    def is_ours(self) -> bool:
        """True while the lock is where files would be written; otherwise they would be another server's, or lost."""
        return leads_to(os.path.join(self.member, "lock"), self._lock)

    @property
    def fate(self) -> str:
        """The change that was made to the directory behind the server's back, "" when it is where it was."""
        if not self.is_ours:
            return f"{self._name} was removed or replaced while the server ran: nothing more is written there"
        if not leads_to(self._name, self._held[0].descriptor):
            return (
                f"{self._name} was moved or covered while the server ran: "
                f"what is left to write goes to its own directory, {readable(self.member)}"
            )
        return ""

    def must_be_ours(self) -> None:
        """Raise OSError when the directory is not ours any more."""
        if not self.is_ours:
            raise OSError(ESTALE, "removed or replaced while the server ran", self._name)

    def close(self) -> None:
        """Release the lock, so that the next server can start."""
        os.close(self._lock)
        for held in self._held:
            held.close()


def lock(path: str, member: str, flags: int = os.O_RDWR | os.O_CREAT) -> int:
    """Return a descriptor that keeps other servers out of ``path`` until closed; raises DirectoryInUse, OSError."""
    name = os.path.join(member, "lock")
    fd = os.open(name, flags, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        raise DirectoryInUse(f"data directory {path} is in use by another server (lock on {readable(name)})") from None
    return fd


def _make(directory: str) -> None:
    """Make a directory with mode 0700, durably; one that is there keeps its permissions."""
    if os.path.isdir(directory):
        return
    os.makedirs(directory, 0o700)
    Files().sync_directory(os.path.dirname(os.path.abspath(directory)))


# -- the directory as a whole ---------------------------------------------------------------------------------------


def lock_directory(path: str) -> int:
    """Return a descriptor that keeps all other processes from working on the directory until it is closed.

    Every program that serves, moves, restores or checks a directory locks it before reading what is in it.  The lock is
    on the directory itself and on no file in it: folders in it may be replaced, it may be renamed, and nothing is left
    behind when the process ends, however that happens.  The directory is made when missing.  Raises DirectoryInUse,
    OSError.
    """
    fd = _handed_on(path)
    while fd is None:
        _make(path)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        if not _locked(fd):
            process = _holder(fd)
            os.close(fd)
            by = f"process {process}" if process else "another process"
            raise DirectoryInUse(f"data directory {path} is in use by {by}")
        if not _is_at(fd, path):  # moved or removed by its last holder
            os.close(fd)
            fd = None
    return fd


def pass_on_lock(fd: int) -> None:
    """Keep the directory locked over the execv that comes next: ``lock_directory`` there goes on with it."""
    os.set_inheritable(fd, True)
    os.environ[HANDED_ON] = str(fd)


def _handed_on(path: str) -> int | None:
    number = os.environ.pop(HANDED_ON, "")
    if not number.isdecimal() or not _is_at(int(number), path) or not _locked(int(number)):
        return None
    os.set_inheritable(int(number), False)
    return int(number)


def _locked(fd: int) -> bool:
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
    """Return the id of the process that works on the directory; 0 when none does, or the kernel does not tell."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        return _holder(fd)
    finally:
        os.close(fd)


def _holder(fd: int) -> int:
    """Return the ID of the process that has locked this file, or 0 if the kernel does not list one.

    The kernel produces /proc/locks one page at a time.  If other locks are released between two pages, the later lines
    move up and some of them are skipped.  A lock that seems to be missing is therefore looked up again.
    """
    found = os.fstat(fd)
    place = f"{os.major(found.st_dev):02x}:{os.minor(found.st_dev):02x}:{found.st_ino}"
    for _ in range(LOCK_LOOKUPS):
        for words in map(str.split, _listed_locks()):
            if words[-3] == place:
                return max(int(words[-4]), 0)  # A lock that is held in another container has no process ID.
    return 0


def _listed_locks() -> list[str]:
    try:
        with open("/proc/locks", encoding="ascii") as locks:
            return locks.readlines()
    except OSError:
        return []
