"""The default size of the value cache, and the memory formula of docs/guides/sizing.md."""

from __future__ import annotations

import os
from contextlib import suppress

from pyetcd.base.cgroups import cgroup_memory_limit

BASE_BYTES = 130 << 20
BYTES_PER_KEY = 300  # for a key of 30 bytes
_MIN_RAFT_LOG = 64 << 20
_ASSUMED_MEMORY = 4 << 30


def memory_limit() -> int | None:
    """Return the memory of this machine or container in bytes, or None if it is unknown."""
    limits = [cgroup_memory_limit()]
    with suppress(OSError, ValueError, AttributeError):
        limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    return min((each for each in limits if each is not None and each > 0), default=None)


def value_cache_limit(configured: int, memory: int | None = None) -> int:
    """Return the value of --value-cache-bytes. The default is a quarter of ``memory``, or else of ``memory_limit``."""
    return (memory or memory_limit() or _ASSUMED_MEMORY) // 4 if configured < 0 else configured


def raft_log_limit(cache_bytes: int) -> int:
    """Return the size up to which a member of a multi-node cluster keeps its Raft log in memory by default."""
    return max(cache_bytes, _MIN_RAFT_LOG)


def estimate_memory(keys: int, cached_bytes: int) -> int:
    """Return the memory that a member needs for ``keys`` keys and ``cached_bytes`` of values."""
    return BASE_BYTES + BYTES_PER_KEY * keys + cached_bytes
