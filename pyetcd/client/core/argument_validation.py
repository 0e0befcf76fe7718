"""Validate the arguments of client methods before they reach protobuf or grpcio.

Error messages from those libraries would mention internal types that the caller does not know.
"""

from __future__ import annotations

import operator
from math import inf, isnan
from numbers import Real
from reprlib import repr as short
from typing import SupportsIndex

INT64 = range(-(2**63), 2**63)


def validate_int(value: SupportsIndex, name: str, minimum: int = INT64.start) -> int:
    """Return ``value`` as an int. ``name`` is the name of the argument in the error message.

    Raises TypeError if ``value`` is a bool or is not an integer. Raises ValueError if ``value`` is less than
    ``minimum`` or does not fit in a signed 64-bit integer.
    """
    try:
        number = operator.index(value)
    except TypeError:
        number = None
    if number is None or isinstance(value, bool):
        raise TypeError(
            f"wrong argument type: a valid value for {name} is a whole number, not {short(value)} "
            f"({type(value).__name__})"
        )
    if number < minimum or number not in INT64:
        raise ValueError(
            f"argument out of range: a valid value for {name} is a number from {minimum} to {INT64[-1]}, not "
            f"{short(number)}"
        )
    return number


def validate_revision(revision: SupportsIndex | None) -> int:
    """Return the revision to read at. Both 0 and None select the current revision.

    Raises TypeError if ``revision`` is neither an integer nor None, and ValueError if it does not fit in 64 bits.
    """
    return 0 if revision is None else validate_int(revision, "revision")


def validate_seconds(value: object, name: str) -> float:
    """Return ``value`` as a number of seconds, or infinity if ``value`` is None.

    Raises TypeError if ``value`` is a bool or is not a real number, and ValueError if ``value`` is NaN. ``name`` is the
    name of the argument in the error message.
    """
    if value is None:
        return inf
    if isinstance(value, bool) or not isinstance(value, Real):
        raise TypeError(
            f"{name} has the wrong type: got {short(value)}. A valid {name} is a number of seconds, or None for no "
            "limit"
        )
    if isnan(value):
        raise ValueError(f"invalid {name}: got {value}. A valid {name} is a number of seconds, or None for no limit")
    return float(value)


def validate_text(value: str | bytes, name: str) -> str:
    """Return ``value`` as a string, decoding bytes as UTF-8.

    Raises TypeError if ``value`` is neither str nor bytes, and ValueError if ``value`` is not valid UTF-8. ``name`` is
    the name of the argument in the error message. The message omits the value, because the value can be a secret.
    """
    if not isinstance(value, str | bytes):
        raise TypeError(f"{name} must be str or bytes, got {type(value).__name__}")
    try:
        return (value if isinstance(value, bytes) else value.encode()).decode()
    except UnicodeError:
        raise ValueError(f"{name} must be valid UTF-8") from None
