"""The grammar of durations and sizes in pyetcd's own commands (docs/reference/cli.md#durations-and-sizes)."""

from __future__ import annotations

import re
from itertools import pairwise
from typing import Final

_SECONDS: Final = {
    **{"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3},
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86400),
    **dict.fromkeys(("w", "week", "weeks"), 604800),
}
_DURATION_PART: Final = re.compile(r"(\d{1,19}(?:\.\d*)?|\.\d+)\s*([a-zA-Zµμ]+)\s*")
_SIZE: Final = re.compile(r"([0-9]{1,19}(?:\.[0-9]+)?) ?(?:([kmgt])(i?))?b?", re.IGNORECASE)


def parse_duration(text: str) -> float:
    """Parse a duration such as ``500ms``, ``1h30m`` or ``2 days``, and return the number of seconds.

    Raises ValueError if a number has no valid unit, or if a unit could mean months, as in ``6M`` and ``2m15d``.
    """
    parts = _DURATION_PART.findall(text)
    units = [0 if unit == "M" else _SECONDS.get(unit.lower(), 0) for _, unit in parts]
    has_misplaced_days = any(later >= max(earlier, _SECONDS["d"]) for earlier, later in pairwise(units))
    if not parts or not all(units) or has_misplaced_days or _DURATION_PART.sub("", text).strip():
        raise ValueError(f"invalid duration {text!r}: expected a time such as 90s, 1h30m or 2d")
    return sum(float(number) * unit for (number, _), unit in zip(parts, units, strict=True))


def parse_size(text: str) -> int:
    """Parse a size such as ``4096``, ``500M`` or ``2GiB``, and return the number of bytes.

    K, M, G and T are powers of 1,000, and Ki, Mi, Gi and Ti are powers of 1,024.

    Raises ValueError if the text is not a number with an optional unit.
    """
    found = _SIZE.fullmatch(text)
    if found is None:
        raise ValueError(
            f"invalid size {text!r}: expected a number of bytes with an optional unit, such as 500M or 2GiB"
        )
    power = "kmgt".index(found[2].lower()) + 1 if found[2] else 0
    return int(float(found[1]) * (1024 if found[3] else 1000) ** power)
