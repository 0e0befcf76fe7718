"""Operating system setup at server startup: the open file limit, memory locking and systemd notification."""

from __future__ import annotations

import os
import resource
import socket
from collections.abc import Mapping

from pyetcd.operations.logs.logger import Logger

_MCL_CURRENT, _MCL_FUTURE = 1, 2
MIN_OPEN_FILES = 150
_OPEN_MAX = 10_240
"""The maximum number of open files on macOS, which applies even if the system reports that there is no limit."""


def raise_file_limit(log: Logger) -> bool:
    """Raise the limit on open files to the hard limit, as Go programs do.

    If the limit is still too low for a member, log etcd's message and return False.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    except ValueError:
        resource.setrlimit(resource.RLIMIT_NOFILE, (_OPEN_MAX, hard_limit))
    enough = hard_limit == resource.RLIM_INFINITY or hard_limit > MIN_OPEN_FILES
    if not enough:
        text = "file descriptor limit of etcd process is too low; please set higher"
        log.fatal(text, limit=hard_limit, recommended_limit=MIN_OPEN_FILES)
    return enough


def lock_memory() -> None:
    """Prevent the member's memory from being swapped out (--memory-mlock).

    etcd locks only the memory map of its database. pyetcd keeps the latest values on its heap, so this function locks
    all memory that the process currently uses.

    Memory that is allocated later is locked only if RLIMIT_MEMLOCK is unlimited or the process runs as root. With a
    finite limit, locking that memory could make an allocation fail in the middle of a write.

    Raises OSError if the process lacks CAP_IPC_LOCK and RLIMIT_MEMLOCK is too low.
    """
    import ctypes

    limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    unlimited = limit == resource.RLIM_INFINITY or os.geteuid() == 0
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE if unlimited else _MCL_CURRENT):
        number = ctypes.get_errno()
        raise OSError(
            number,
            f"--memory-mlock: cannot lock the server's memory: {os.strerror(number)}. "
            "Raise the locked-memory limit (ulimit -l), grant CAP_IPC_LOCK, or remove --memory-mlock",
        )


def check_can_lock_memory() -> None:
    """Raise the error of ``lock_memory`` before an import changes the data directory. No memory stays locked."""
    import ctypes

    lock_memory()
    ctypes.CDLL(None).munlockall()


def notify_ready(log: Logger | None = None, environ: Mapping[str, str] = os.environ) -> bool:
    """Tell the service manager (systemd), if any, that the server is ready.

    Return whether the message was sent.
    """
    log = log or Logger()
    log.info("notifying init daemon")
    address = environ.get("NOTIFY_SOCKET", "")
    notified = False
    if address:
        if address.startswith("@"):
            address = "\0" + address[1:]  # an abstract socket
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
                channel.sendto(b"READY=1", address)
            notified = True
        except OSError as error:
            log.error("failed to notify systemd for readiness", error=str(error))
            return False
    log.info("successfully notified init daemon")
    return notified
