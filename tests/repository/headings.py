"""Finds the headings of Markdown pages and computes their link anchors."""

from __future__ import annotations

import re

HEADING = re.compile(r"^#{1,4} (.+)$", re.MULTILINE)
FENCED = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
"""Matches a fenced code block, in which a line that starts with # is not a heading."""


def anchor(heading: str) -> str:
    """Return the anchor that GitHub generates for a heading."""
    return re.sub(r"[^\w\- ]", "", heading.strip().lower()).replace(" ", "-")
