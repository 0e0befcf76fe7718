"""Every error message that the troubleshooting guide or the error reference quotes exists in the source."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

from tests.doc_pages import DOCS

PACKAGES = ("pyetcd", "backup", "migrate", "conformance")
VARIABLE = "…"


@cache
def sources() -> dict[Path, str]:
    return {path: path.read_text() for package in PACKAGES for path in (DOCS.parent / package).rglob("*.py")}


@cache
def string_literals(path: Path) -> list[str]:
    """Return the strings of a module, except docstrings. Each expression in an f-string is replaced with "…"."""
    nodes = list(ast.walk(ast.parse(sources()[path])))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return [_text(node) for node in nodes if isinstance(node, ast.Constant | ast.JoinedStr) and node not in docstrings]


def _text(node: ast.expr) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(map(_text, node.values))
    return str(node.value) if isinstance(node, ast.Constant) else VARIABLE


def is_in_source(message: str) -> bool:
    """Return whether one string literal contains all fixed parts of the message, in order."""
    pattern = re.compile(".*".join(re.escape(part) for part in message.strip(f"{VARIABLE} ").split(VARIABLE)))
    arguments = re.findall(r"\w+", message)
    candidates = [path for path, text in sources().items() if all(argument in text for argument in arguments)]
    return any(pattern.search(literal) for path in candidates for literal in string_literals(path))


def test_every_message_quoted_in_the_troubleshooting_guide_exists_in_the_source_code() -> None:
    text = "".join((DOCS / page).read_text() for page in ("guides/troubleshooting.md", "reference/error-messages.md"))
    messages = re.findall(r"^> (.+)$", text, re.MULTILINE)
    assert len(messages) > 25
    assert [message for message in messages if not is_in_source(message)] == []


def test_source_code_search_does_not_match_an_error_message_with_reordered_words() -> None:
    """The other tests use this helper to check the messages that the troubleshooting guide quotes."""
    assert is_in_source("etcdserver: no leader")
    assert not is_in_source("etcdserver: leader no")
