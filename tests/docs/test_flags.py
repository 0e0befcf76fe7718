"""Every pyetcd command and flag that the documentation mentions exists."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import redirect_stdout, suppress
from functools import cache
from io import StringIO
from itertools import takewhile

from pyetcd.cli.main import main
from pyetcd.operations.config.flags import FLAGS
from tests.doc_pages import blocks
from tests.repository.headings import FENCED
from tests.repository.source_files import ROOT, tracked

COMMAND = re.compile(r"^(?:\$ )?pyetcd +([^#\n]*)", re.MULTILINE)
ELSEWHERE = re.compile(r"(?:^    |`)pyetcd +([^#`\n]*)", re.MULTILINE)
"""Matches commands in inline code and in indented code blocks."""
FLAG = re.compile(r"--[a-z][\w-]*")
SERVERS = {f"--{name}" for name in FLAGS} | {"--help"}


@cache
def flags_of(*command: str) -> set[str]:
    """Return the flags that the help of a command lists."""
    printed = StringIO()
    with redirect_stdout(printed), suppress(SystemExit):
        main([*command, "--help"])
    return set(FLAG.findall(printed.getvalue()))


def commands() -> Iterator[tuple[str, str]]:
    """Yield the page and the arguments of each pyetcd command line, except in the changelog."""
    for page in (path for path in tracked() if path.suffix == ".md" and path.exists() and path.name != "CHANGELOG.md"):
        found = [line for block in blocks(page, r"\w*") for line in COMMAND.findall(block.replace("\\\n", ""))]
        for line in (*found, *ELSEWHERE.findall(FENCED.sub("", page.read_text()))):
            yield str(page.relative_to(ROOT)), line


def test_every_flag_mentioned_in_the_docs_exists() -> None:
    unknown, found = [], 0
    for page, line in commands():
        command = list(takewhile(re.compile("[a-z][a-z-]*").fullmatch, line.split()))
        if command == ["migrate"]:
            command.append("start")  # the default subcommand
        known = (
            SERVERS if not command else flags_of(*command) | (SERVERS if command[0] in ("migrate", "compat") else set())
        )
        named = FLAG.findall(line)
        found += len(named)
        unknown += [f"{page}: {line}: {flag}" for flag in named if flag not in known]
    assert found > 50
    assert not unknown, "\n".join(unknown)
