"""The formats of batched lease requests, which only pyetcd supports (docs/protocol/lease.md#leases-on-followers)."""

from __future__ import annotations

import struct
from collections.abc import Sequence

PATH = "/leases/batch"
TIME_TO_LIVE_PATH = "/leases/internal/batch"
MAX_REQUESTS = 128
"""The maximum number of requests that a follower sends at once. It limits the work in one event loop iteration."""


def encode(numbers: Sequence[int]) -> bytes:
    """Encode lease IDs or TTLs as signed 64-bit big-endian integers."""
    return struct.pack(f">{len(numbers)}q", *numbers)


def decode(body: bytes) -> tuple[int, ...]:
    """Return the lease IDs or TTLs in ``body``, or an empty tuple if the body is malformed."""
    return () if len(body) % 8 else struct.unpack(f">{len(body) // 8}q", body)


def encode_responses(responses: Sequence[bytes | None]) -> bytes:
    """Encode the responses to a batch of queries. None stands for a query that the follower must repeat by itself."""
    return encode([-1 if each is None else len(each) for each in responses]) + b"".join(filter(None, responses))


def decode_responses(body: bytes, count: int) -> list[bytes | None]:
    """Return the ``count`` responses in ``body``, or an empty list if the body is malformed."""
    responses, at = [], 8 * count
    for size in decode(body[:at]):
        responses.append(None if size < 0 else body[at : at + size])
        at += max(size, 0)
    return responses if at == len(body) else []
