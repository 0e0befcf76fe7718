"""Parse a point in time as users write it. Input that could mean two different times is rejected."""

from __future__ import annotations

import re
import time
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo

from .errors import BackupError
from .time_format import parse_duration

LAST_MILLISECOND = 253_402_128_000_000
"""A time shortly before the year 10000. Later times cannot be formatted."""
MONTHS = "january february march april may june july august september october november december".split()  # noqa: SIM905
ABBREVIATIONS = {
    "UTC": 0, "GMT": 0, "Z": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "MSK": 3, "SAST": 2,
    "HKT": 8, "JST": 9, "KST": 9, "AWST": 8, "ACST": 9.5, "ACDT": 10.5, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13,
    "EST": -5, "EDT": -4, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7, "AKST": -9, "AKDT": -8, "HST": -10,
}  # fmt: skip
"""UTC offsets in hours. Abbreviations with several common meanings, such as CST and IST, work only as local names."""

_WEEKDAY = r"(?:(?:mon|tues?|wed(?:nes)?|thu(?:rs)?|fri|sat(?:ur)?|sun)(?:day)?,? )?"
_CLOCK = r"(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?(?: ?(?P<half>[ap]m)\b)?"
_COMPACT_CLOCK = r"(?P<hour>\d\d)(?:(?P<minute>\d\d)(?:(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?)?"
_OFFSET = r"(?:UTC|GMT)?(?P<sign>[+-])(?P<hours>\d\d?)(?::?(?P<minutes>[0-5]\d))?"
_ZONE = rf"(?: ?(?P<zone>{_OFFSET}(?: [a-z]+| [+-]\d+)?|[a-z][\w/+-]*))?"
_ISO_DATE = r"(?P<year>\d{4})-?(?P<month>\d\d)-?(?P<day>\d\d)"
_NAMED_DATES = (r"(?P<month>[a-z]+) (?P<day>\d\d?),?", r"(?P<day>\d\d?) (?P<month>[a-z]+)")
_FORMATS = [
    re.compile(pattern, re.IGNORECASE | re.ASCII)
    for pattern in (
        rf"(?:(?P<relative>today|yesterday) )?{_CLOCK}{_ZONE}",
        rf"{_WEEKDAY}{_ISO_DATE}[T _]{_CLOCK}{_ZONE}",
        rf"{_ISO_DATE}(?:[T ]{_COMPACT_CLOCK})?(?!(?<=[T ]\d\d)-)(?:(?= |(?<=\d{{4}})[+-]|\+|Z$){_ZONE})?",
        *(rf"{_WEEKDAY}{named} {_CLOCK}{_ZONE} (?P<year>\d{{4}})" for named in _NAMED_DATES),
        *(rf"{_WEEKDAY}{named} (?P<year>\d{{4}}),? {_CLOCK}{_ZONE}" for named in _NAMED_DATES),
    )
]


def parse_time(text: str, current_time: int, zone: tzinfo | None = None) -> int:
    """Parse a point in time into Unix time in milliseconds.

    A time without a time zone is in ``zone``, which defaults to the local time zone. A time of day means its latest
    occurrence before ``current_time``. For the formats, see docs/reference/backup.md.

    Raises BackupError if the format or the time zone is unknown, or if the time is out of range. Also raises
    BackupError if daylight saving time skips or repeats the time on the given date.
    """
    try:
        found = _parse(" ".join(text.split()), current_time, zone)
    except (ValueError, OverflowError, OSError):
        found = None
    if found is None or not -LAST_MILLISECOND // 10 <= found <= LAST_MILLISECOND:
        raise BackupError(
            f'invalid time "{text}": expected a time such as "2026-12-23 10:31:05", "2026-12-23T09:31:05Z", "10:31", '
            '"10 minutes ago" or "@1798018265"'
        )
    return found


def find_zone(name: str) -> tzinfo:
    """Return the time zone for an offset, an abbreviation or a name such as Europe/Berlin.

    Raises BackupError if ``name`` is unknown, or is an ambiguous abbreviation that the local time zone does not use.
    """
    if offset := re.match(_OFFSET, name, re.IGNORECASE):
        length = timedelta(hours=int(offset["hours"]), minutes=int(offset["minutes"] or 0))
        return timezone(-length if offset["sign"] == "-" else length)
    local = {time.tzname[1]: -time.altzone / 3600, time.tzname[0]: -time.timezone / 3600}
    if (hours := (ABBREVIATIONS | local).get(name.upper())) is not None:
        return timezone(timedelta(hours=hours))
    try:
        return ZoneInfo(name)
    except (LookupError, ValueError, OSError):
        raise BackupError(
            f'unknown or ambiguous time zone "{name}". Use an offset such as +01:00, or a name such as Europe/Berlin'
        ) from None


def _parse(text: str, current_time: int, zone: tzinfo | None) -> int | None:
    if text.lower() == "now":
        return current_time
    if re.fullmatch(r"@\d+(\.\d+)?", text):
        return round(float(text[1:]) * 1000)
    if (length := parse_duration(re.sub(r"(?i) ago$", "", text))) is not None:
        return current_time - length
    match = next(filter(None, (each.fullmatch(text) for each in _FORMATS)), None)
    if match is None:
        return None
    fields = {name: value for name, value in match.groupdict().items() if value}
    zone = find_zone(fields["zone"]) if "zone" in fields else zone
    if "year" in fields:
        day = date(int(fields["year"]), _month(fields["month"]), int(fields["day"]))
        return _require_unambiguous(text, _occurrences(day, fields, zone))
    today = datetime.fromtimestamp(current_time / 1000, zone).date()
    if "relative" in fields:
        days_ago = int(fields["relative"].lower() == "yesterday")
        return _require_unambiguous(text, _occurrences(today - timedelta(days=days_ago), fields, zone))
    recent = [each for days_ago in range(3) for each in _occurrences(today - timedelta(days=days_ago), fields, zone)]
    return max(each for each in map(_milliseconds, recent) if each <= current_time)


def _month(text: str) -> int:
    if text.isdigit():
        return int(text)
    return [len(text) >= 3 and name.startswith(text.lower()) for name in MONTHS].index(True) + 1


def _occurrences(day: date, fields: dict[str, str], zone: tzinfo | None) -> list[datetime]:
    """Return each instant on ``day`` at which a clock in ``zone`` shows the time of day in ``fields``.

    There is usually one such instant. When daylight saving time starts or ends, there can be zero or two.
    """
    hour, minute, second = (int(fields.get(name, 0)) for name in ("hour", "minute", "second"))
    if "half" in fields:
        if not 1 <= hour <= 12:
            raise ValueError(hour)
        hour = hour % 12 + 12 * (fields["half"].lower() == "pm")
    microsecond = int(fields.get("fraction", "").ljust(6, "0")[:6])
    shown = datetime(day.year, day.month, day.day, hour, minute, second, microsecond)
    instants = sorted({shown.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1)})
    return [each for each in (at.astimezone(zone) for at in instants) if each.replace(tzinfo=None) == shown]


def _require_unambiguous(text: str, occurrences: list[datetime]) -> int:
    if not occurrences:
        raise BackupError(
            f'the time "{text}" does not exist, because the clocks skipped it for daylight saving time. Use a time '
            "before or after the clock change, or add a UTC offset"
        )
    if len(occurrences) > 1:
        options = " or ".join(f'"{each.isoformat(" ")}"' for each in occurrences)
        raise BackupError(f'ambiguous time "{text}": it occurs twice when daylight saving time ends. Use {options}')
    return _milliseconds(occurrences[0])


def _milliseconds(moment: datetime) -> int:
    return round(moment.timestamp() * 1000)
