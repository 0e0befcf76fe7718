"""Integers, durations and strings are parsed and formatted as in Go."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.go_compat.flag_values import (
    ValueSyntaxError,
    duration_nanoseconds,
    format_duration,
    parse_int,
    parse_uint,
)
from pyetcd.go_compat.quote import quote


@pytest.mark.parametrize(
    "text, value",
    [("0", 0), ("010", 8), ("0x_1F", 31), ("0b11", 3), ("0o17", 15), ("1_000", 1000), ("-0x10", -16), ("+7", 7)],
)
def test_go_integer_literals_are_parsed(text: str, value: int) -> None:
    assert parse_int(text) == value


@pytest.mark.parametrize(
    "text", ["", "-", "_1", "1_", "1__0", "09", "0x", "1.0", " 1", "1e3", "٣", f"-{(1 << 63) + 1}"]
)
def test_invalid_integer_is_rejected(text: str) -> None:
    with pytest.raises(ValueSyntaxError):
        parse_int(text)


def test_unsigned_integer_with_a_sign_or_overflow_is_rejected() -> None:
    for text in ("-0", "+0", "18446744073709551616"):
        with pytest.raises(ValueSyntaxError):
            parse_uint(text)
    assert parse_uint("18446744073709551615") == (1 << 64) - 1


@pytest.mark.parametrize(
    "seconds, text",
    [(0, "0s"), (0.1, "100ms"), (60, "1m0s"), (7200, "2h0m0s"), (1.5, "1.5s"), (3661.25, "1h1m1.25s"),
     (0.00025, "250µs"), (1.5e-8, "15ns"), (-90, "-1m30s"), (0.0015, "1.5ms")],
)  # fmt: skip
def test_durations_are_formatted_as_in_go(seconds: float, text: str) -> None:
    assert format_duration(seconds) == text


@pytest.mark.parametrize(
    "text, complaint",
    [("", 'time: invalid duration ""'), ("5", 'time: missing unit in duration "5"'),
     ("5x", 'time: unknown unit "x" in duration "5x"'), (".s", 'time: invalid duration ".s"'),
     ("1h5", 'time: missing unit in duration "1h5"'), ("9223372036s1h", 'time: invalid duration "9223372036s1h"')],
)  # fmt: skip
def test_invalid_duration_is_rejected_with_the_go_message(text: str, complaint: str) -> None:
    with pytest.raises(ValueSyntaxError) as caught:
        duration_nanoseconds(text)
    assert str(caught.value) == complaint


@given(st.integers(min_value=0, max_value=10**12))
def test_durations_round_trip(microseconds: int) -> None:
    assert duration_nanoseconds(format_duration(microseconds / 1e6)) == microseconds * 1000


@pytest.mark.parametrize(
    "text, quoted", [('a"\\', '"a\\"\\\\"'), ("\n\t\x01", '"\\n\\t\\x01"'), ("é☃", '"é☃"'), ("\u200b", '"\\u200b"')]
)
def test_strings_are_quoted_as_in_go(text: str, quoted: str) -> None:
    assert quote(text) == quoted
