"""Programs that measure write parts of pages; what people have written around them stays."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.bench import table
from tests.pages import DOCS, rewrite

WRITERS = {
    "make bench": "concepts/benchmarks.md",
    "make bench-cluster": "concepts/benchmarks.md",
    "make mixed": "concepts/verification.md",
    "make upstream": "concepts/verification.md",
}


@pytest.mark.parametrize("program", WRITERS)
def test_a_program_finds_its_place(program: str, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    shutil.copy(DOCS / WRITERS[program], page)
    before = page.read_text()
    rewrite(page, program, "| a table |")
    part = f"<!-- {program} writes from here -->\n\n| a table |\n\n<!-- to here -->"
    head, found, tail = page.read_text().partition(part)
    assert found and before.startswith(head) and before.endswith(tail)


def test_a_page_without_such_a_place_stays_as_it_is(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("by hand")
    with pytest.raises(ValueError, match="no place for make bench"):
        rewrite(page, "make bench", "| a table |")
    assert page.read_text() == "by hand"


def test_readers_see_figures_without_goals() -> None:
    assert table.without_goals("| **0.41** ≤ 0.6 ✓ | 1.0 / 2.0, **2.00** ≤ 1.1 ✗ |") == "| 0.41 | 1.0 / 2.0 |"
