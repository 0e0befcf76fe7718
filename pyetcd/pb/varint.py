"""Protobuf's base-128 integers, and the walk over a message's fields, for messages that are coded by hand."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

Buffer = bytes | bytearray | memoryview

# Wire types, the low three bits of a field's tag.
WIRE_VARINT: Final = 0
WIRE_FIXED64: Final = 1
WIRE_BYTES: Final = 2
WIRE_GROUP: Final = 3
WIRE_END_GROUP: Final = 4
WIRE_FIXED32: Final = 5

_MASK64: Final = (1 << 64) - 1
_SMALL: Final = 1 << 12

_LAST: Final = [bytes((n,)) for n in range(128)]  # the last byte of a varint, and one with more to follow
_MORE: Final = [bytes((n,)) for n in range(128, 256)]
# Two numbers of usual size cost 0.4 µs with these tables, 1.0 µs bit by bit (`make micro`).
VARINTS: Final[tuple[bytes, ...]] = (*_LAST, *[low + high for high in _LAST[1 : _SMALL >> 7] for low in _MORE])
"""The varints of the numbers below 2^12, for hot paths that look them up themselves."""
LOW14: Final[tuple[bytes, ...]] = tuple([low + high for high in _MORE for low in _MORE])
"""Two bytes with more to follow, by the fourteen bits in them."""


def varint(number: int) -> bytes:
    """Return the shortest varint; negative numbers take ten bytes, as int64 does."""
    if 0 <= number < _SMALL:
        return VARINTS[number]
    if 0 <= number < 1 << 14:
        return _MORE[number & 0x7F] + _LAST[number >> 7]
    if number < 0:
        number &= _MASK64
    return LOW14[number & 0x3FFF] + varint(number >> 14)


def read_varint(data: Buffer, at: int) -> tuple[int, int]:
    """Return an unsigned varint at ``at`` and the index after it; raises IndexError when the bytes end inside it.

    For bytes that this process made or protobuf has parsed: in others a megabyte may be one number, a minute's work.
    """
    byte = data[at]
    if byte < 0x80:
        return byte, at + 1
    value, shift = byte & 0x7F, 7
    while True:
        at += 1
        byte = data[at]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, at + 1
        shift += 7


def without_header(body: bytes) -> bytes:
    """Return an answer behind its ResponseHeader, which comes first and names the member that answers."""
    if not body.startswith(b"\x0a"):
        return body
    size, at = read_varint(body, 1)
    return body[at + size :]


def checked_varint(data: Buffer, at: int) -> tuple[int, int]:
    """Return a varint and the index after it, for any bytes.

    Raises ValueError when there is no varint, or one longer than ten bytes.
    """
    value = shift = 0
    for position in range(at, min(at + 10, len(data))):
        byte = data[position]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & _MASK64, position + 1
        shift += 7
    raise ValueError(f"malformed varint at byte {at}")


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield field number and value of a message in wire order: int for varints, bytes for length-delimited fields.

    Raft's records know no other wire types; raises ValueError on one, or on bytes that end inside a field.
    """
    offset, end = 0, len(data)
    while offset < end:
        tag, offset = checked_varint(data, offset)
        number, wire_type = tag >> 3, tag & 7
        value, offset = checked_varint(data, offset)
        if wire_type == WIRE_VARINT:
            yield number, value
        elif wire_type == WIRE_BYTES:
            if offset + value > end:
                raise ValueError(f"field {number} has a length of {value} bytes, but only {end - offset} bytes remain")
            yield number, data[offset : offset + value]
            offset += value
        else:
            raise ValueError(f"field {number} has unsupported wire type {wire_type}")
