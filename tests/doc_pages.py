"""Read code blocks from documentation pages, and update their generated sections."""

from __future__ import annotations

import re
from pathlib import Path
from textwrap import dedent

DOCS = Path(__file__).resolve().parent.parent / "docs"


def section(page: str | Path, heading: str) -> str:
    """Return the text under a level-2 heading of ``docs/page``, including its subsections."""
    _, found, rest = (DOCS / page).read_text().partition(f"\n## {heading}\n")
    if not found:
        raise ValueError(f"{page} has no section {heading!r}")
    return rest.partition("\n## ")[0]


def blocks(page: str | Path, language: str, heading: str = "") -> list[str]:
    """Return the fenced code blocks of ``docs/page`` in this language, including those inside numbered steps.

    With ``heading``, return only the blocks of that section.
    """
    text = section(page, heading) if heading else (DOCS / page).read_text()
    found = re.findall(r"^ *```(\w*)\n(.*?)^ *```", text, re.DOTALL | re.MULTILINE)
    return [dedent(code) for name, code in found if re.fullmatch(language, name)]


def rewrite(page: Path, program: str, text: str) -> None:
    """Replace the text between the two markers that ``program`` has in the page. The rest of the page is unchanged."""
    begin, end = f"<!-- {program} writes from here -->\n", "<!-- to here -->"
    before, _, rest = page.read_text().partition(begin)
    if not rest:
        raise ValueError(f"cannot update {page}: the marker {begin.strip()!r} is missing")
    page.write_text(f"{before}{begin}\n{text.strip()}\n\n{end}{rest.partition(end)[2]}")
