"""Parses base64 ``-bin`` headers and grpc-timeout as Go does, with Go's error messages."""

from __future__ import annotations

import base64
from typing import Final

from pyetcd.go_compat.quote import quoted

_ALPHABET: Final = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/")
_PAD: Final = ord("=")
_UNITS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
LONGEST_TIMEOUT: Final = (2**63 - 1) / 1e9
"""Go's largest duration, in seconds."""


def decode_binary(value: bytes) -> bytes:
    """Decode the base64 value of a ``-bin`` header. Raises ValueError with Go's error message.

    The value is treated as padded if its length is a multiple of four, and otherwise as unpadded.
    """
    padded = len(value) % 4 == 0
    wrong = _first_error(value, padded)
    if wrong is not None:
        raise ValueError(f"illegal base64 data at input byte {wrong}")
    return base64.b64decode(value + b"=" * (-len(value) % 4))


def _first_error(value: bytes, padded: bool) -> int | None:
    """Return the offset that Go reports for the first illegal byte of a base64 value, or None if the value is valid.

    ``padded`` tells whether the value may end in ``=`` padding.
    """
    for offset, byte in enumerate(value):
        if byte in _ALPHABET:
            continue
        if byte != _PAD or not padded:
            return offset
        return _padding_error(value, offset)
    if not padded and len(value) % 4 == 1:
        return len(value) - 1
    return None


def _padding_error(value: bytes, offset: int) -> int | None:
    position = offset % 4
    if position < 2:
        return offset
    if position == 2:
        offset += 1
        if offset == len(value):
            return len(value)
        if value[offset] != _PAD:
            return offset - 1
    return None if offset + 1 == len(value) else offset + 1


def decode_timeout(value: bytes) -> float:
    """Parse a grpc-timeout value, which is one to eight digits and a unit, and return it in seconds.

    Raises ValueError with gRPC-Go's error message.
    """
    if len(value) < 2:
        raise ValueError(f"transport: timeout string is too short: {quoted(value)}")
    if len(value) > 9:
        raise ValueError(f"transport: timeout string is too long: {quoted(value)}")
    unit = _UNITS.get(value[-1:])
    if unit is None:
        raise ValueError(f"transport: timeout unit is not recognized: {quoted(value)}")
    digits = value[:-1]
    if not digits.isdigit():
        raise ValueError(f"strconv.ParseUint: parsing {quoted(digits)}: invalid syntax")
    return min(int(digits) * unit, LONGEST_TIMEOUT)
