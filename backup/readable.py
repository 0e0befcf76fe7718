"""Keys and values for people: text as it is, JSON in lines, and Kubernetes' objects field by field.

Nothing of it can act on a terminal: what is no plain character is written as an escape.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from difflib import SequenceMatcher

from .kubernetes.fields import MAGIC, object_lines

_SECRETS = re.compile(rb"/?[^/]+/secrets/")
"""API servers keep them below /registry, or what their ``--etcd-prefix`` says."""
HIDDEN = "(a Secret: --show-secrets shows it)"
AROUND = 3
"""So many unchanged lines stand before and behind what is different."""
COMPARED_LINES = 3000
"""Longer pieces without a common beginning or end are not searched for what they have in common: that takes minutes."""
LINE_LENGTH = 1000


def is_secret(key: bytes) -> bool:
    """Tell whether a key is that of a Secret of Kubernetes."""
    return bool(_SECRETS.match(key))


def shown_key(key: bytes) -> str:
    """Write a key on one line."""
    return _plain(key.decode(errors="backslashreplace"))


def readable(key: bytes, value: bytes, *, show_secrets: bool = False) -> list[str]:
    """Return the lines of a value."""
    if is_secret(key) and not show_secrets:
        return [HIDDEN]
    if value.startswith(MAGIC):
        lines = [_plain(line) for line in object_lines(value)]
        return lines or [f"({len(value)} bytes of protobuf, with these words)", *_words_in(value)]
    try:
        text = value.decode()
    except UnicodeDecodeError:
        return [f"({len(value)} bytes)"]
    if text[:1] in ("{", "["):
        with suppress(ValueError, RecursionError):
            text = json.dumps(json.loads(text), indent=1, ensure_ascii=False)
    return [_plain(line) for line in text.split("\n")] if text else ["(empty)"]


def _plain(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() or each == "\t" else _escaped(each) for each in text)


def _escaped(character: str) -> str:
    return character.encode("unicode_escape").decode()


def _words_in(value: bytes) -> list[str]:
    """Return what can be read of an object whose fields only its own program knows."""
    return [word.decode() for word in re.findall(rb"[ -~]{4,}", value)]


def difference(before: list[str], after: list[str]) -> Iterator[str]:
    """Return what tells two values of a key apart; all of the new one where they have little in common."""
    if len(before) < 2 or len(after) < 2:
        yield from after
    else:
        yield from changed_lines(before, after)


def changed_lines(before: list[str], after: list[str]) -> Iterator[str]:
    """Return the lines that went with "-", those that came with "+", and a few unchanged ones around them.

    "…" stands where others are left out.
    """
    begin = _common(before, after)
    end = _common(before[begin:][::-1], after[begin:][::-1])
    head = before[max(0, begin - AROUND) : begin]
    old, new = before[begin : len(before) - end], after[begin : len(after) - end]
    if not (old or new):
        return
    tail = before[len(before) - end :][:AROUND]
    if begin > AROUND:
        yield "…"
    yield from (f" {line}" for line in head)
    yield from _between(old, new)
    yield from (f" {line}" for line in tail)
    if end > AROUND:
        yield "…"


def _common(one: list[str], other: list[str]) -> int:
    """Return how many lines are the same at the beginning."""
    pairs = enumerate(zip(one, other, strict=False))
    return next((at for at, (left, right) in pairs if left != right), min(len(one), len(other)))


def _between(old: list[str], new: list[str]) -> Iterator[str]:
    is_long = max(len(old), len(new)) > COMPARED_LINES
    matcher = SequenceMatcher(None, [] if is_long else old, [] if is_long else new, autojunk=False)
    parts = matcher.get_opcodes() or [("replace", 0, len(old), 0, len(new))]
    for kind, first, last, begin, end in parts:
        if kind == "equal":
            yield from _unchanged(old[first:last])
        else:
            yield from (f"-{line}" for line in old[first:last])
            yield from (f"+{line}" for line in new[begin:end])


def _unchanged(lines: list[str]) -> Iterator[str]:
    if len(lines) > 2 * AROUND:
        yield from (f" {line}" for line in lines[:AROUND])
        yield "…"
        lines = lines[-AROUND:]
    yield from (f" {line}" for line in lines)


def cut(lines: list[str], most: int) -> list[str]:
    """Return the first lines, and how much is left out."""
    shown = [_cut_line(line) for line in lines[:most]]
    left = len(lines) - most
    return [*shown, f"(and {left} more lines)"] if left > 0 else shown


def _cut_line(line: str) -> str:
    left = len(line) - LINE_LENGTH
    return f"{line[:LINE_LENGTH]} (and {left} more characters)" if left > 0 else line
