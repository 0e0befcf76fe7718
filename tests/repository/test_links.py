"""Every relative link in the documentation points to an existing file and heading."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

from tests.repository.headings import FENCED, HEADING, anchor
from tests.repository.source_files import ROOT, tracked

LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)")


@cache
def anchors(page: Path) -> set[str]:
    return {anchor(heading) for heading in HEADING.findall(FENCED.sub("", page.read_text()))}


def broken_links(page: Path) -> list[str]:
    """Return the broken links of a page."""
    found = []
    for path, heading in LINK.findall(FENCED.sub("", page.read_text())):
        target = (page.parent / path).resolve() if path else page
        if not target.exists() or (heading and heading not in anchors(target)):
            found.append(f"{page.relative_to(ROOT)}: {path}#{heading}")
    return found


def test_documentation_has_no_broken_links() -> None:
    pages = [path for path in tracked() if path.suffix == ".md" and path.exists()]
    assert len(pages) > 20
    assert not [link for page in pages for link in broken_links(page)]
