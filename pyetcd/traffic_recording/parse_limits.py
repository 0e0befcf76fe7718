"""Parse the command-line options that set the limits of a traffic recording."""

from __future__ import annotations

import re
from typing import Final

_SIZE: Final = re.compile(r"([0-9]{1,15}(?:\.[0-9]+)?) ?(?:([kmgt])(i?))?b?", re.IGNORECASE)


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
