"""Every reference to docs/protocol from code, cases and other pages names an existing heading."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.repository.headings import FENCED, HEADING, anchor
from tests.repository.source_files import ROOT, tracked

PROTOCOL = ROOT / "docs" / "protocol"
CITED = re.compile(r"docs/protocol/([a-z-]+\.md)(?:#([\w-]+))?")
LINKED = re.compile(r"\]\(([a-z-]+\.md)?(?:#([\w-]+))?\)")
RULES = re.compile(r"^rule: (.+)$", re.MULTILINE)


@pytest.fixture(scope="module")
def anchors() -> dict[str, set[str]]:
    pages = {path.name: FENCED.sub("", path.read_text()) for path in PROTOCOL.glob("*.md")}
    return {name: {anchor(heading) for heading in HEADING.findall(text)} for name, text in pages.items()}


def citations(path: Path, text: str) -> Iterator[tuple[str, str]]:
    """Yield the page and the anchor of each reference. The anchor is "" for a reference to an entire page."""
    yield from CITED.findall(text)
    if path.parent == PROTOCOL:
        yield from ((page or path.name, heading) for page, heading in LINKED.findall(text) if page or heading)
    if path.suffix == ".txt" and "cases" in path.parts:
        for rules in RULES.findall(text):
            for rule in rules.split(","):
                page, _, heading = rule.strip().partition("#")
                yield f"{page}.md", heading


def test_every_reference_to_the_protocol_docs_points_to_an_existing_heading(anchors: dict[str, set[str]]) -> None:
    broken, found = [], 0
    for path in tracked():
        if path.is_file() and path.suffix in (".py", ".md", ".txt", ".toml", ".mk") and path != Path(__file__):
            for page, heading in citations(path, path.read_text()):
                found += 1
                if page not in anchors or (heading and heading not in anchors[page]):
                    broken.append(f"{path.relative_to(ROOT)}: {page}#{heading}")
    assert found > 300
    assert not broken, "\n".join(broken)


def test_headings_are_unique_within_a_page() -> None:
    for path in PROTOCOL.glob("*.md"):
        headings = [anchor(heading) for heading in HEADING.findall(FENCED.sub("", path.read_text()))]
        assert len(headings) == len(set(headings)), path.name
