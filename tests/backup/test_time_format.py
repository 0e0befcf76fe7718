"""Parsing and formatting of times and durations. A formatted time can be parsed again."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from pyetcd.backup.errors import BackupError
from pyetcd.backup.time_format import (
    format_duration,
    format_file_time,
    format_time,
    parse_file_time,
    parse_retention,
)
from pyetcd.backup.time_parser import find_zone, parse_time

PRESENT = 1_798_018_265_000  # 2026-12-23 09:31:05 UTC


@pytest.fixture(autouse=True)
def in_vienna(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("now", 0),
        ("2026-12-23 10:31:05", 0),
        ("2026-12-23 10:31:05 CET", 0),
        ("2026-12-23T09:31:05Z", 0),
        ("2026-12-23 09:31:05 UTC", 0),
        ("2026-12-23 11:31:05+02:00", 0),
        ("10:31", -5),
        ("10:31:04", -1),
        ("10:32", 55 - 86400),
        ("yesterday 10:31:05", -86400),
        ("today 10:31", -5),
        ("10 minutes ago", -600),
        ("1.5h", -5400),
        ("30 s", -30),
        ("2 days ago", -172800),
        ("1h30m", -5400),
        ("1 Hour 30 Minutes Ago", -5400),
        ("09:31 UTC", -5),
        ("10:31 cet", -5),
        ("2026-12-23 11:31:05 CEST", 0),
        ("@1798018265", 0),
        ("2026-12-23 04:31:05 America/New_York", 0),
        ("04:31 EST", -5),
        ("2026-12-23 04:31:05 UTC-05:00", 0),
        ("Wed Dec 23 10:31:05 CET 2026", 0),
        ("Tue Dec  1 10:31:05 AM CET 2026", -22 * 86400),
        ("Wed Dec 23 12:31:05 +03 2026", 0),
        ("Wed 23 Dec 2026 06:31:05 PM JST", 0),
        ("Wed 23 Dec 09:31:05 GMT 2026", 0),
        ("Wed, 23 Dec 2026 09:31:05 +0000", 0),
        ("2026-12-23 09:31:05.000 +0000 UTC", 0),
        ("20261223T093105.000Z", 0),
        ("2026-12-23 10", -1865),
        ("2026-12-23", -37865),
    ],
)
def test_common_time_formats_are_parsed(text: str, seconds: int) -> None:
    assert parse_time(text, PRESENT) == PRESENT + 1000 * seconds


@pytest.mark.parametrize(
    "text",
    [
        "",
        "soon",
        "25:00",
        "2026-13-01",
        "10 minuets ago",
        "12",
        "1M ago",
        "ago",
        "UTC",
        "10.31",
        "2026-12-23 10.31",
        "2026-12-23 10,31",
        "2026-12-23 10-15",
        "2026-12-23 10:31.05",
        "@1798018265000",
        "999999999999 weeks ago",
        "13:00 PM",
    ],
)
def test_invalid_time_is_rejected(text: str) -> None:
    with pytest.raises(BackupError, match=r"invalid time .*: expected a time such as"):
        parse_time(text, PRESENT)


def test_formatted_time_round_trips() -> None:
    assert format_time(PRESENT) == "2026-12-23 10:31:05 CET"
    assert parse_time(format_time(PRESENT), PRESENT) == PRESENT
    assert parse_file_time(format_file_time(PRESENT + 7)) == PRESENT + 7


def test_formatted_time_round_trips_during_the_repeated_hour_at_the_end_of_daylight_saving_time() -> None:
    first = 1_792_888_200_000
    both = [first, first + 3_600_000]
    assert [format_time(each) for each in both] == ["2026-10-25 02:30:00 CEST", "2026-10-25 02:30:00 CET"]
    assert [parse_time(format_time(each), PRESENT) for each in both] == both


def test_ambiguous_time_at_the_end_of_daylight_saving_is_parsed_as_the_most_recent_occurrence() -> None:
    first = 1_792_888_200_000
    assert [parse_time("02:30", first + each) for each in (60_000, 7_200_000)] == [first, first + 3_600_000]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("2026-10-25 02:30", r'Use "2026-10-25 02:30:00\+02:00" or "2026-10-25 02:30:00\+01:00"'),
        ("2026-11-01 01:30 America/New_York", "occurs twice"),
        ("2026-03-29 02:30", "does not exist"),
        ("10:31 CST", "ambiguous time zone"),
    ],
)
def test_ambiguous_or_nonexistent_time_is_rejected(text: str, reason: str) -> None:
    with pytest.raises(BackupError, match=reason):
        parse_time(text, PRESENT)


def test_time_without_a_time_zone_is_interpreted_in_the_given_time_zone() -> None:
    assert parse_time("04:31:05", PRESENT, find_zone("America/New_York")) == PRESENT


@pytest.mark.parametrize(("text", "hours"), [("30d", 720), ("72h0m0s", 72), (" 2 Weeks ", 336), ("90min", 1.5)])
def test_retention_period_formats_are_parsed(text: str, hours: float) -> None:
    assert parse_retention(text) == hours * 3_600_000


@pytest.mark.parametrize("text", ["6m", "6M", "6 m"])
def test_retention_period_with_the_suffix_m_is_rejected_because_m_could_mean_minutes_or_months(text: str) -> None:
    with pytest.raises(BackupError, match=r"minutes or months\. Use 6min or 186d"):
        parse_retention(text)


@pytest.mark.parametrize("text", ["30", "-1d", "1,5d", "2m15d", "1y6m", "6 months", "6mo", "500ms", "1d ago"])
def test_invalid_retention_period_is_rejected(text: str) -> None:
    with pytest.raises(BackupError, match="invalid retention period"):
        parse_retention(text)


def test_durations_are_formatted_in_largest_unit() -> None:
    assert [format_duration(1000 * each) for each in (1, 42, 600, 7300)] == [
        "1 second",
        "42 seconds",
        "10 minutes",
        "2 hours",
    ]
