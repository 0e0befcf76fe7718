"""Warns at startup if the storage quota allows more data than the memory limit of the cgroup can hold."""

from __future__ import annotations

from pyetcd.base.memory_sizing import BASE_BYTES, BYTES_PER_KEY, raft_log_limit, value_cache_limit
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.operations.logs.logger import Logger

_VALUE_BYTES = 1000  # the assumed size of a value


def warn_if_quota_exceeds_memory(
    log: Logger, quota: int, limit: int | None, cache_bytes: int = -1, has_peers: bool = False
) -> None:
    """Log a warning if a full database would not fit in ``limit`` bytes. A ``quota`` of 0 means no quota."""
    if limit is None:
        return
    cache = value_cache_limit(cache_bytes, limit)
    raft_log = raft_log_limit(cache) if has_peers else 0
    room = limit - BASE_BYTES - raft_log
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
                "raft-log-size": human_bytes(raft_log),
                "estimated-capacity-bytes": fitting,
            },
        )
