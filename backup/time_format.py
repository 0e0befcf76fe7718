"""Read the clocks, format times, and parse and format durations.

Inside the archive, every time is Unix time in milliseconds.
"""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime

from pyetcd.command_line import quantities
from pyetcd.command_line.plurals import pluralize

from .errors import BackupError

_MINUTES_OR_MONTHS = re.compile(r"(\d+)\s*[mM]")
_SUBSECOND_UNIT = re.compile(r"[\d\s.][mnuµμ]s", re.IGNORECASE)  # As a retention period, "6ms" is a typing error.
_STAMP = "%Y%m%dT%H%M%S"


def now() -> int:
    """Return the current Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


def monotonic_now() -> int:
    """Return the monotonic time in milliseconds. On Linux, this includes the time that the machine was suspended."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)) // 1_000_000


def parse_retention(text: str) -> int:
    """Parse a retention period, such as "30d" or "72h0m0s", into milliseconds.

    Raises BackupError if ``text`` is not a duration or is ambiguous. For example, "6m" means minutes in etcd and months
    in other backup tools, and a wrong guess would delete data.
    """
    if ambiguous := _MINUTES_OR_MONTHS.fullmatch(text.strip()):
        raise BackupError(
            f"ambiguous retention period {text!r}: it could mean minutes or months. "
            f"Use {ambiguous[1]}min or {int(ambiguous[1]) * 31}d"
        )
    if (length := parse_duration(text)) is None or _SUBSECOND_UNIT.search(text):
        raise BackupError(f"invalid retention period {text!r}: expected a duration such as 30d, 12h or 90min")
    return length


def parse_duration(text: str) -> int | None:
    """Parse a duration such as "90 minutes" or "1h30m" into milliseconds. Return None for other input."""
    try:
        return round(1000 * quantities.parse_duration(text))
    except ValueError:
        return None


def ceil_to_second(timestamp: int) -> int:
    """Round a time up to a whole second, so that a user can enter the result without milliseconds."""
    return -(-timestamp // 1000) * 1000


def format_time(timestamp: int) -> str:
    """Format a time in the local time zone: "2026-12-23 10:31:05 CET"."""
    return datetime.fromtimestamp(timestamp / 1000).astimezone().strftime("%Y-%m-%d %H:%M:%S %Z")


def format_utc_time(timestamp: int) -> str:
    """Format a time in UTC: "2026-12-23T09:31:05Z"."""
    return datetime.fromtimestamp(timestamp // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def format_duration(milliseconds: int) -> str:
    """Format a duration in a single unit: "42 seconds", "3 hours"."""
    seconds = milliseconds // 1000
    for size, unit in ((86400, "day"), (3600, "hour"), (60, "minute")):
        if seconds >= 2 * size:
            return pluralize(seconds // size, unit)
    return pluralize(seconds, "second")


def format_file_time(timestamp: int) -> str:
    """Format a time for a file name: "20261223T093105.123Z"."""
    return f"{datetime.fromtimestamp(timestamp // 1000, UTC).strftime(_STAMP)}.{timestamp % 1000:03}Z"


def parse_file_time(text: str) -> int:
    """Parse the output of ``format_file_time``. Raises ValueError if ``text`` is not a valid date and time."""
    return round(datetime.fromisoformat(text).timestamp() * 1000)
