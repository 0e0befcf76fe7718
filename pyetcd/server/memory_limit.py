"""Warns at startup if the storage quota allows more data than the memory limit of the cgroup can hold."""

from __future__ import annotations

from pyetcd.go_compat.sizes import human_bytes
from pyetcd.operations.logs.logger import Logger

# These two values follow from the formula in docs/guides/sizing.md for values of 1 kB.
_BASE_BYTES = 90 << 20
_MEMORY_PER_BYTE = 1.2


def warn_if_quota_exceeds_memory(log: Logger, quota: int, limit: int | None) -> None:
    """Log a warning if a full database would not fit in ``limit`` bytes. A ``quota`` of 0 means no quota."""
    if limit is None:
        return
    fitting = max(int((limit - _BASE_BYTES) / _MEMORY_PER_BYTE), 0)
    if not 0 < quota <= fitting:
        log.warn(
            "the storage quota allows more data than the memory limit can hold. pyetcd keeps all current values in "
            "memory, so the kernel may kill the server before the quota is reached. Raise the memory limit, or lower "
            "--quota-backend-bytes. A member of a multi-node cluster needs room for two copies of the data",
            {
                "quota-size": human_bytes(quota) if quota else "unlimited",
                "memory-limit": human_bytes(limit),
                "estimated-capacity-bytes": fitting,
            },
        )
