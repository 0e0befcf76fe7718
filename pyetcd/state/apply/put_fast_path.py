"""A fast path for parsing simple put requests without the protobuf decoder.

A simple put has only a key, a value and an optional lease. The parsed object has the same attributes as a decoded
PutRequest, and the tests check that their values match. Parsing and applying a simple put takes 6.3 µs, compared with
9.7 µs with the protobuf decoder (`make micro`).
"""

from __future__ import annotations

from typing import Final

from pyetcd.pb.varint import read_varint

_LONGEST_LEASE: Final = 9  # the maximum size of a non-negative varint


class SimplePut:
    """A put request that the fast path has parsed. ``key`` is never empty."""

    __slots__ = ("_size", "key", "lease", "value")

    prev_kv = False
    ignore_value = False
    ignore_lease = False

    def __init__(self, key: bytes, value: bytes, lease: int, size: int) -> None:
        self.key = key
        self.value = value
        self.lease = lease
        self._size = size

    def ByteSize(self) -> int:
        """Return the encoded size of the request in bytes, as the protobuf method of the same name does."""
        return self._size


def parse(body: bytes) -> SimplePut | None:
    """Parse an encoded PutRequest that has only a key, a value and an optional lease, in that order.

    Return None for any other request, and for a key or value that is missing or too long for this fast path.
    """
    size = len(body)
    if size < 5 or body[0] != 0x0A:
        return None
    at = body[1] + 2
    if not 2 < at < 0x82 or at + 3 > size or body[at] != 0x12:
        return None
    start = at + 2
    length = body[at + 1]
    if length > 0x7F:
        high = body[start]
        if high > 0x7F:
            start += 1
            if start == size or body[start] > 0x7F:
                return None
            high += (body[start] << 7) - 0x80
        length += (high << 7) - 0x80
        start += 1
    end = start + length
    if end == size:
        return SimplePut(body[2:at], body[start:], 0, size)
    if not end + 1 < size <= end + 1 + _LONGEST_LEASE or body[end] != 0x18 or body[-1] > 0x7F:
        return None
    lease, after = read_varint(body, end + 1)
    return SimplePut(body[2:at], body[start:end], lease, size) if after == size else None
