"""Go's syntax for flag values: numbers, booleans, durations and quoted strings.

etcd parses its flags with Go's ``flag`` and ``strconv`` packages. The accepted values and the error messages are part
of the command's behavior (docs/protocol/flags.md#values). pyetcd represents durations as float seconds, and uses Go's
duration syntax only here and in the logs.
"""

from __future__ import annotations

import re

from pyetcd.go_compat.quote import quote

_TRUE = frozenset(("1", "t", "T", "TRUE", "true", "True"))
_FALSE = frozenset(("0", "f", "F", "FALSE", "false", "False"))

_DIGITS = {
    2: re.compile(r"0[bB](_?[01])+"),
    8: re.compile(r"0[oO]?(_?[0-7])+"),
    16: re.compile(r"0[xX](_?[0-9a-fA-F])+"),
    10: re.compile(r"0|[1-9](_?[0-9])*"),
}

_SECOND = 10**9
_NANOSECONDS = {"ns": 1, "us": 10**3, "µs": 10**3, "μs": 10**3, "ms": 10**6, "s": _SECOND, "m": 60 * _SECOND}
_NANOSECONDS["h"] = 3600 * _SECOND
_PART = re.compile(r"([0-9]+)?(?:\.([0-9]*))?(ns|us|µs|μs|ms|s|m|h)")
_MAX_INT64 = (1 << 63) - 1


class ValueSyntaxError(ValueError):
    """The value cannot be parsed. The message is what Go prints after the flag's name."""


def parse_bool(text: str) -> bool:
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise ValueSyntaxError("parse error")


def _magnitude(text: str) -> int:
    for base, digits in _DIGITS.items():
        if digits.fullmatch(text):
            body = text.replace("_", "")
            return int(body, base) if base in (10, 2, 16) else int(body.lower().replace("o", ""), 8)
    raise ValueSyntaxError("parse error")


def parse_int(text: str) -> int:
    """Parse a signed 64-bit integer, which may have Go's base prefixes and underscores."""
    sign = -1 if text.startswith("-") else 1
    value = sign * _magnitude(text[1:] if text[:1] in ("+", "-") else text)
    if not -(1 << 63) <= value <= _MAX_INT64:
        raise ValueSyntaxError("value out of range")
    return value


def parse_uint(text: str) -> int:
    """Parse an unsigned 64-bit integer, which must not have a sign."""
    value = _magnitude(text)
    if value >= 1 << 64:
        raise ValueSyntaxError("value out of range")
    return value


def parse_uint32(text: str) -> int:
    """Parse an unsigned 32-bit integer.

    The error messages are those of Go's strconv package, because etcd reports those messages for its only uint32 flag.
    """
    try:
        value = _magnitude(text)
    except ValueSyntaxError:
        raise ValueSyntaxError(f"strconv.ParseUint: parsing {quote(text)}: invalid syntax") from None
    if value >= 1 << 32:
        raise ValueSyntaxError(f"strconv.ParseUint: parsing {quote(text)}: value out of range")
    return value


def duration_nanoseconds(text: str) -> int:
    """Parse a Go duration such as ``1h30m``, ``1.5s``, ``-2ms`` or ``0``, and return it in nanoseconds.

    Raises ValueSyntaxError if the text is invalid. The error message is the same as that of Go's time.ParseDuration.
    """
    body = text[1:] if text[:1] in ("+", "-") else text
    if body == "0":
        return 0
    total, position = 0, 0
    while position < len(body):
        part = _PART.match(body, position)
        if part is None or (part[1] is None and not part[2]):
            raise ValueSyntaxError(_duration_error(text, body[position:]))
        unit = _NANOSECONDS[part[3]]
        total += int(part[1] or 0) * unit
        if part[2]:
            total += int(part[2]) * unit // 10 ** len(part[2])
        position = part.end()
    if not body or total > _MAX_INT64:
        raise ValueSyntaxError(f"time: invalid duration {quote(text)}")
    return -total if text.startswith("-") else total


def _duration_error(text: str, rest: str) -> str:
    number = re.match(r"[0-9]*\.?[0-9]*", rest)
    assert number is not None
    unit_text = rest[number.end() :]
    unit = re.match(r"[^0-9.]*", unit_text)
    assert unit is not None
    if number[0] in ("", "."):
        return f"time: invalid duration {quote(text)}"
    if not unit[0]:
        return f"time: missing unit in duration {quote(text)}"
    return f"time: unknown unit {quote(unit[0])} in duration {quote(text)}"


def parse_duration(text: str) -> float:
    """Parse the value of a duration flag, and return it in seconds."""
    try:
        return duration_nanoseconds(text) / 1e9
    except ValueSyntaxError:
        raise ValueSyntaxError("parse error") from None


def format_duration(seconds: float) -> str:
    """Format seconds as Go prints a time.Duration, for example ``1m0s``, ``100ms``, ``1.5s`` or ``0s``."""
    total = round(seconds * 1e9)
    sign, total = ("-", -total) if total < 0 else ("", total)
    if total == 0:
        return "0s"
    for unit, size in (("ns", 10**3), ("µs", 10**6), ("ms", 10**9)):
        if total < size:
            return f"{sign}{_decimal(total, size // 1000)}{unit}"
    whole, rest = divmod(total, 60 * 10**9)
    text = _decimal(rest, 10**9) + "s"
    if whole:
        hours, minutes = divmod(whole, 60)
        text = (f"{hours}h" if hours else "") + f"{minutes}m" + text
    return sign + text


def _decimal(value: int, unit: int) -> str:
    whole, rest = divmod(value, unit)
    if not rest:
        return str(whole)
    digits = str(rest).rjust(len(str(unit)) - 1, "0").rstrip("0")
    return f"{whole}.{digits}"
