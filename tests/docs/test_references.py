"""Every make target, file and conformance case that the documentation mentions exists."""

from __future__ import annotations

import re
from collections.abc import Iterator

from tests.repository.source_files import ROOT, tracked

TARGETS = re.compile(r"^([\w. -]+):(?!=)", re.MULTILINE)
MAKE_COMMAND = re.compile(r"(?:`|^    |^ *\$ )make ([a-z][\w-]*)", re.MULTILINE)
FILE = re.compile(r"`((?:tests|pyetcd|conformance|compat|migrate|tools|protos|raftcore|docs|peers)/[\w./-]+)`")
UPSTREAM_DIRECTORIES = {"tests/common", "tests/e2e", "tests/integration", "tests/robustness"}
"""Directories in the upstream etcd repository."""


def pages() -> Iterator[tuple[str, str]]:
    """Yield the name and text of every page except the changelog, which may mention removed things."""
    for path in tracked():
        if path.suffix == ".md" and path.exists() and path.name != "CHANGELOG.md":
            yield str(path.relative_to(ROOT)), path.read_text()


def test_every_make_target_mentioned_in_the_docs_exists() -> None:
    files = [
        path.read_text() for path in tracked() if path.exists() and (path.name == "Makefile" or path.suffix == ".mk")
    ]
    targets = {name for text in files for names in TARGETS.findall(text) for name in names.split()}
    named = [(page, name) for page, text in pages() for name in MAKE_COMMAND.findall(text)]
    assert len(named) > 30
    assert not [f"{page}: make {name}" for page, name in named if name not in targets]


def test_every_file_mentioned_in_the_docs_exists() -> None:
    """Pages mention conformance cases without the file extension."""
    named = [(page, name) for page, text in pages() for name in FILE.findall(text) if name not in UPSTREAM_DIRECTORIES]
    assert len(named) > 30
    assert not [
        f"{page}: {name}" for page, name in named if not any((ROOT / f"{name}{end}").exists() for end in ("", ".txt"))
    ]


def test_every_conformance_case_mentioned_in_the_docs_exists() -> None:
    cases = ROOT / "conformance" / "cases"
    group = "|".join(path.name for path in cases.iterdir())
    named = []
    for page in (ROOT / "docs" / "protocol").glob("*.md"):
        text = page.read_text()
        if page.name == "http.md":  # The gateway paths in its tables look like case names.
            text = re.sub(r"^\|.*$", "", text, flags=re.MULTILINE)
        named += [(page.name, name) for name in re.findall(rf"`((?:{group})/\w+)`", text)]
    assert len(named) > 50
    assert not [f"{page}: {name}" for page, name in named if not (cases / f"{name}.txt").exists()]
