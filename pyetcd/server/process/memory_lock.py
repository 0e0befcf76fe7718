"""Implements --memory-mlock, which prevents the member's memory from being swapped out.

etcd locks the memory map of its database. pyetcd keeps the latest values on its heap, so it locks all of its current
memory. Future allocations are also locked, unless a limit could make an allocation fail during a write.
"""

from __future__ import annotations

import ctypes
import os
import resource

_CURRENT, _FUTURE = 1, 2


def lock_memory() -> None:
    """Lock the process's memory. Raises OSError unless the process has CAP_IPC_LOCK or a high enough limit."""
    limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    unlimited = limit == resource.RLIM_INFINITY or os.geteuid() == 0
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mlockall(_CURRENT | _FUTURE if unlimited else _CURRENT):
        number = ctypes.get_errno()
        raise OSError(number, f"--memory-mlock: cannot lock the server's memory: {os.strerror(number)}")
