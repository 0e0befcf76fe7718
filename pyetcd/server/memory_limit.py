"""Warns at startup if the storage quota allows more data than the memory limit of the cgroup can hold."""

from __future__ import annotations

from pyetcd.go_compat.sizes import human_bytes
from pyetcd.memory_sizing import BASE_BYTES, BYTES_PER_KEY, value_cache_limit
from pyetcd.operations.logs.logger import Logger

_VALUE_BYTES = 1000  # the assumed size of a value


def warn_if_quota_exceeds_memory(log: Logger, quota: int, limit: int | None, cache_bytes: int = -1) -> None:
    """Log a warning if a full database would not fit in ``limit`` bytes. A ``quota`` of 0 means no quota."""
    if limit is None:
        return
    cache, room = value_cache_limit(cache_bytes, limit), limit - BASE_BYTES
    # The data fits if all of it fits, or if its keys fit next to a full cache.
    fitting = max(room // (BYTES_PER_KEY + _VALUE_BYTES), (room - cache) // BYTES_PER_KEY, 0) * _VALUE_BYTES
    if not 0 < quota <= fitting:
        log.warn(
            "the storage quota allows more data than the memory limit can hold. pyetcd keeps all keys and the value "
            "cache in memory, so the kernel may kill the server before the quota is reached. Raise the memory limit, "
            "or lower --value-cache-bytes or --quota-backend-bytes",
            {
                "quota-size": human_bytes(quota) if quota else "unlimited",
                "memory-limit": human_bytes(limit),
                "value-cache-size": human_bytes(cache),
                "estimated-capacity-bytes": fitting,
            },
        )
