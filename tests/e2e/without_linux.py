"""Runs pyetcd without the system calls that another operating system lacks.

Usage: ``python -m tests.e2e.without_linux SYSTEM …``
"""

from __future__ import annotations

import builtins
import errno
import fcntl
import io
import os
import resource
import select
import socket
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any

LINUX_ONLY = {
    os: (
        *("RWF_DSYNC", "RWF_HIPRI", "RWF_NOWAIT", "RWF_SYNC", "RWF_APPEND", "fdatasync", "posix_fallocate"),
        *("posix_fadvise", "memfd_create", "eventfd", "pidfd_open", "sched_getaffinity", "sched_setaffinity"),
        *("copy_file_range", "splice", "getrandom", "O_DIRECT", "O_TMPFILE", "O_PATH", "O_NOATIME", "pipe2"),
    ),
    socket: ("SOCK_CLOEXEC", "SOCK_NONBLOCK", "TCP_USER_TIMEOUT", "SO_PEERCRED", "SO_BINDTODEVICE", "SO_DOMAIN"),
    select: ("epoll",),
    resource: ("prlimit",),
}
MAX_SOCKET_PATH = 103
MAX_FILES = 10_240


def hide_proc() -> None:
    """Hide all files under /proc from Python code. C libraries can still read the files."""

    def hidden(real: Callable[..., Any]) -> Callable[..., Any]:
        def call(path: Any = ".", *arguments: Any, **named: Any) -> Any:
            if str(path).startswith("/proc"):
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
            return real(path, *arguments, **named)

        return call

    builtins.open = io.open = hidden(builtins.open)
    for name in ("open", "stat", "listdir", "scandir", "readlink"):
        setattr(os, name, hidden(getattr(os, name)))


def check_socket_address(event, arguments):
    if event in ("socket.bind", "socket.connect") and isinstance(arguments[1], str | bytes):
        path = os.fsencode(arguments[1])
        if path.startswith((b"/proc", b"\0")):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
        if len(path) > MAX_SOCKET_PATH:
            raise OSError("AF_UNIX path too long")


def like_macos() -> None:
    for name in ("ctypes", "urllib.request", "uuid", "zoneinfo"):  # These modules load parts of the real platform.
        import_module(name)
    import_module("tempfile")._O_TMPFILE_WORKS = False
    sys.platform = "darwin"
    sys.addaudithook(check_socket_address)
    for module, names in LINUX_ONLY.items():
        for name in names:
            if hasattr(module, name):
                delattr(module, name)
    os.process_cpu_count = os.cpu_count  # os makes this choice on import if sched_getaffinity is missing.
    fcntl.F_FULLFSYNC = 51  # type: ignore[attr-defined]  # Linux rejects this command, as some macOS file systems do
    hide_proc()
    get, put = resource.getrlimit, resource.setrlimit

    def getrlimit(which: int) -> tuple[int, int]:
        return (min(256, get(which)[0]), resource.RLIM_INFINITY) if which == resource.RLIMIT_NOFILE else get(which)

    def setrlimit(which: int, limits: tuple[int, int]) -> None:
        if which == resource.RLIMIT_NOFILE and not 0 <= limits[0] <= MAX_FILES:
            raise ValueError("current limit exceeds maximum limit")
        put(which, (min(limits[0], get(which)[1]), get(which)[1]))

    resource.getrlimit, resource.setrlimit = getrlimit, setrlimit


def like_gvisor() -> None:
    real = os.pwritev

    def pwritev(fd: int, buffers: Any, offset: int, flags: int = 0) -> int:
        if flags:
            raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))
        return real(fd, buffers, offset)

    os.pwritev = pwritev


if __name__ == "__main__":
    {"macos": like_macos, "gvisor": like_gvisor}[sys.argv.pop(1)]()
    from pyetcd.cli.main import main

    sys.argv[0] = "pyetcd"
    sys.exit(main())
