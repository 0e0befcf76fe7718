"""The format of batched lease renewals, which only pyetcd members support (docs/protocol/lease.md#leases-on-followers).

A request has one lease ID for each renewal, and the response has one TTL for each ID. A TTL of 0 means that the leader
did not renew the lease, and that the follower must send an ordinary renewal.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence

PATH = "/leases/batch"
MAX_RENEWALS = 128
"""The maximum number of renewals that a follower sends at once. It limits the work in one event loop iteration."""


def encode(numbers: Sequence[int]) -> bytes:
    """Encode lease IDs or TTLs as signed 64-bit big-endian integers."""
    return struct.pack(f">{len(numbers)}q", *numbers)


def decode(body: bytes) -> tuple[int, ...]:
    """Return the lease IDs or TTLs in ``body``, or an empty tuple if the body is malformed."""
    return () if len(body) % 8 else struct.unpack(f">{len(body) // 8}q", body)
