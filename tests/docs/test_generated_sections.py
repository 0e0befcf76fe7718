"""Benchmarks and test runs update their sections of the documentation without changing the surrounding text."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.doc_pages import DOCS, rewrite

WRITERS = {
    "make bench (cluster)": "concepts/benchmarks.md",
    "make upstream": "concepts/verification.md",
}


@pytest.mark.parametrize("program", WRITERS)
def test_regenerating_a_docs_page_replaces_only_the_text_between_the_marker_comments(
    program: str, tmp_path: Path
) -> None:
    page = tmp_path / "page.md"
    shutil.copy(DOCS / WRITERS[program], page)
    before = page.read_text()
    rewrite(page, program, "| a table |")
    part = f"<!-- {program} writes from here -->\n\n| a table |\n\n<!-- to here -->"
    head, found, tail = page.read_text().partition(part)
    assert found and before.startswith(head) and before.endswith(tail)


def test_docs_generator_fails_and_changes_nothing_if_a_page_has_no_section_markers(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("by hand")
    with pytest.raises(ValueError, match=r"make bench.* is missing"):
        rewrite(page, "make bench", "| a table |")
    assert page.read_text() == "by hand"
