"""The page frame, style sheet and tables that all HTML reports share."""

from __future__ import annotations

import re
from collections.abc import Iterable
from html import escape
from pathlib import Path

STYLE = Path(__file__).with_name("style.css")
COMMAND = re.compile(r"(?![\w+]+://)\S*/([^/\s]+)(?:\s.*)?|(\S+) --?\w.*")
RESULT_STYLES = {"held": "same", "violated": "different"}
LONG_WORD = re.compile(r"(\S{32,})")


def render_page(title_prefix: str, name: str, verdict: str, passed: bool | None, parts: list[str]) -> str:
    """Return an HTML report with the summary ``verdict`` and the HTML sections ``parts``.

    The title is ``title_prefix`` followed by ``name``, such as "Conformance of pyetcd". If ``name`` is a command line,
    the title has only the program's name. ``passed`` selects the summary's color, and is None if nothing was decided.
    """
    command = COMMAND.fullmatch(name)
    title = escape(f"{title_prefix} {command[1] or command[2] if command else name}".strip())
    style = {True: "same", False: "different", None: "not-run"}[passed]
    head = [
        "<!doctype html><html lang=en><meta charset=utf-8><meta name=viewport content='width=device-width'>",
        f"<title>{title}</title><style>{STYLE.read_text(encoding='utf-8')}</style>",
        f"<h1>{title}</h1>",
        f"<p><code>{escape(name)}</code></p>" if command else "",
        f"<p class='verdict {style}'>{escape(verdict)}</p>",
    ]
    return "\n".join([*head, *parts, "</html>\n"])


def table(columns: Iterable[str], rows: Iterable[Iterable[object]]) -> str:
    head = "".join(f"<th>{column}</th>" for column in columns)
    body = "".join(f"<tr>{''.join(_cell(str(cell)) for cell in row)}</tr>" for row in rows)
    return f"<div class=scroll><table class=where><tr>{head}</tr>{body}</table></div>"


def _cell(text: str) -> str:
    if text in RESULT_STYLES:
        return f"<td class={RESULT_STYLES[text]}>{text}</td>"
    return f"<td{' class=long' if LONG_WORD.search(text) else ''}>{escape(text)}</td>"
