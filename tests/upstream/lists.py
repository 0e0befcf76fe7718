"""Read and write the lists of selected cases, skipped cases and reasons for failures.

Each line has a suite, a case and a free-form text, separated by spaces. A line that starts with ``#`` is a comment.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
SELECTED, LEFT_OUT, REASONS = HERE / "selected.txt", HERE / "left_out.txt", HERE / "reasons.txt"
SELECTED_TITLE = (
    "The selected cases, each with its result on upstream etcd. 'unasked' means that it was not run on etcd."
)
LEFT_OUT_TITLE = "The cases that are not run, each with the reason."


@dataclass(frozen=True, slots=True)
class Line:
    """One line of a list. ``says`` is the result on etcd, or the reason why the case is skipped or fails on pyetcd."""

    suite: str
    case: str
    says: str

    @property
    def test(self) -> str:
        """The top-level test the case belongs to."""
        return self.case.partition("/")[0]


def read(path: Path) -> list[Line]:
    """Return the lines of a list, or an empty list if the file does not exist."""
    if not path.exists():
        return []
    kept = [line for line in path.read_text().splitlines() if line.strip() and not line.startswith("#")]
    return [Line(*line.split(None, 2)) for line in kept]


def write(path: Path, title: str, lines: Iterable[Line]) -> None:
    body = "".join(f"{line.suite} {line.case} {line.says}\n" for line in lines)
    path.write_text(f"# {title}\n{body}")


def reason(reasons: Iterable[Line], suite: str, case: str) -> str:
    """Return the reason why a case fails, or an empty string if reasons.txt has no matching line."""
    fitting = (line.says for line in reasons if line.suite == suite and line.case == case)
    return next(fitting, "")


def by_test(lines: Iterable[Line]) -> dict[tuple[str, str], list[Line]]:
    """Group the lines by suite and top-level test, keeping their order."""
    groups: dict[tuple[str, str], list[Line]] = {}
    for line in lines:
        groups.setdefault((line.suite, line.test), []).append(line)
    return groups
