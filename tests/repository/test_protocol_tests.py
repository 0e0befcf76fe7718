"""The tests that the pages of docs/protocol name for their rules exist.

A section lists its tests in a paragraph that starts with "Tests:".  Each reference is in backticks: a path from the
root of the repository, ``path::test_name``, ``::test_name`` for another test in the preceding file, or the name of a
recorded conformance case such as ``kv/quota``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PROTOCOL = ROOT / "docs" / "protocol"
TESTS = re.compile(r"^Tests:.*(?:\n(?!Differences:).+)*", re.MULTILINE)
REFERENCE = re.compile(r"`(\w+/[\w/.-]+)?(?:::(\w+))?`")
COMPLETE_PAGES = ("lease.md", "cluster.md", "membership.md", "peers.md", "watch.md", "logs-and-metrics.md")
"""Every top-level section of these pages must list its tests or its differences."""
WITHOUT_RULES = {"Not confirmed", "Known from the source only"}
"""These sections list behavior that was not observed on etcd."""


def missing_tests(page: str) -> Iterator[str]:
    for paragraph in TESTS.findall(page):
        path, references = "", [found for found in REFERENCE.findall(paragraph) if any(found)]
        if not references:
            yield f"no reference in {paragraph!r}"
        for named_path, test in references:
            path = named_path or path
            if not test and (ROOT / "conformance" / "cases" / f"{path}.txt").exists():
                continue
            if not (path and (ROOT / path).exists()):
                yield path or f"::{test}"
            elif test and not re.search(rf"\b(def|fn|class) {test}\b", (ROOT / path).read_text("utf-8")):
                yield f"{path}::{test}"


@pytest.mark.parametrize("page", sorted(path.name for path in PROTOCOL.glob("*.md")))
def test_every_test_named_in_the_protocol_docs_exists(page: str) -> None:
    assert list(missing_tests((PROTOCOL / page).read_text("utf-8"))) == []


@pytest.mark.parametrize("page", COMPLETE_PAGES)
def test_every_section_of_the_protocol_docs_lists_its_tests_or_its_differences_from_etcd(page: str) -> None:
    sections = (PROTOCOL / page).read_text("utf-8").split("\n## ")[1:]
    unlisted = [text for text in sections if not re.search(r"^(Tests|Differences):", text, re.MULTILINE)]
    assert {text.partition("\n")[0] for text in unlisted} <= WITHOUT_RULES


def test_citation_of_a_nonexistent_test_or_conformance_case_is_reported() -> None:
    own = Path(__file__).relative_to(ROOT).as_posix()
    existing = f"{own}::test_every_test_named_in_the_protocol_docs_exists"
    page = f"Tests: `{existing}`,\n`::test_absent`, `kv/quota`, `kv/absent`.\n\n`tests/prose`"
    assert list(missing_tests(page)) == [f"{own}::test_absent", "kv/absent"]
