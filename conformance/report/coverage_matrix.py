"""Count the test steps by RPC and by topic. Each topic is a page in docs/protocol."""

from __future__ import annotations

from dataclasses import dataclass

from .totals import Report


@dataclass
class Cell:
    same: int = 0
    total: int = 0

    def add(self, same: bool) -> None:
        self.total += 1
        self.same += same


def matrix(report: Report) -> tuple[dict[str, Cell], dict[str, str], dict[tuple[str, str], Cell]]:
    """Count the test steps in a matrix with one row for each RPC and one column for each page of docs/protocol.

    A step counts toward each page that its test case cites. A Cell holds two numbers: how many steps ran, and how many
    of them got the expected response.

    Returns:
        ``(rows, columns, cells)``:

        - ``rows`` maps each RPC to a Cell for the entire row.
        - ``columns`` maps each page to a comma-separated list of the cited section headings.
        - ``cells`` maps each (RPC, page) pair to its Cell.
    """
    rows: dict[str, Cell] = {}
    columns: dict[str, set[str]] = {}
    cells: dict[tuple[str, str], Cell] = {}
    for result in report.results:
        rules = [rule.partition("#")[::2] for rule in result.case.rules] or [("other", "other")]
        for step_result in result.compared_steps:
            assert step_result.comparison is not None
            row = _row(step_result.method)
            rows.setdefault(row, Cell()).add(step_result.comparison.same)
            for page, heading in rules:
                columns.setdefault(page, set()).add(heading)
            for page in {page for page, _ in rules}:
                cells.setdefault((row, page), Cell()).add(step_result.comparison.same)
    named = {page: ", ".join(sorted(headings)) for page, headings in sorted(columns.items())}
    return dict(sorted(rows.items())), named, cells


def _row(method: str) -> str:
    if method.startswith("/"):
        return "unknown methods"
    return "HTTP" if " " in method else method
