"""Data-driven test scripts with recorded output.

A script is a text file with comment lines (``#``) and cases. A case has one command line, a ``----`` line, the
expected output, and an empty line. ``pytest --rewrite`` records the current output. Review the diff afterward.

    # A deleted key is gone, but its history remains.
    delete foo
    ----
    revision 4: DELETE foo
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

SEPARATOR = "----"


@dataclass(frozen=True)
class Command:
    """A parsed command line. ``options`` has the ``key=value`` arguments, and ``words`` has the other arguments."""

    name: str
    words: tuple[str, ...]
    options: dict[str, str]
    line: int


def parse(text: str, line: int) -> Command:
    words = shlex.split(text)
    options = dict(word.split("=", 1) for word in words[1:] if "=" in word)
    return Command(words[0], tuple(word for word in words[1:] if "=" not in word), options, line)


def run_script(path: Path, handle: Callable[[Command], str], *, rewrite: bool) -> None:
    """Run every command of a script and check its output. With ``rewrite``, record the output instead."""
    lines = path.read_text().splitlines()
    output: list[str] = []
    at = 0
    while at < len(lines):
        line = lines[at]
        output.append(line)
        at += 1
        if not line.strip() or line.startswith("#"):
            continue
        command = parse(line, at)
        at, recorded = _read_recorded_output(lines, at)
        printed = [text.rstrip() for text in handle(command).splitlines()]
        if not rewrite:
            where = f"{path.name}:{command.line}: {line}"
            assert printed == recorded, f"{where}\nexpected:\n{_indent(recorded)}\nactual:\n{_indent(printed)}"
        output += [SEPARATOR, *printed]
    if rewrite:
        path.write_text("\n".join(output).rstrip() + "\n")


def _read_recorded_output(lines: list[str], at: int) -> tuple[int, list[str]]:
    """Return the index of the first line after the recorded output, and the lines of that output."""
    if at == len(lines) or lines[at] != SEPARATOR:
        return at, []
    end = at + 1
    while end < len(lines) and lines[end].strip():
        end += 1
    return end, lines[at + 1 : end]


def _indent(lines: list[str]) -> str:
    return "\n".join(f"    {line}" for line in lines) or "    (nothing)"
