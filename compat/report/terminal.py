"""Print the results as a table, followed by the differences and the reasons why clients did not run."""

from __future__ import annotations

from rich.console import Console
from rich.table import Table
from rich.text import Text

from ..result_types import Cell, Row, Verdict
from .side_by_side_diff import differing
from .totals import Report

SHOWN_MAX = 12
MARKS = {
    Verdict.SAME: Text("same", style="green"),
    Verdict.DIFFERENT: Text("DIFFERENT", style="bold red"),
    Verdict.NOT_RUN: Text("not run", style="dim"),
}


def show(report: Report, console: Console) -> None:
    """Print the results at the end of a run."""
    console.print(_matrix(report))
    for cell in report.cells:
        if cell.verdict is Verdict.DIFFERENT:
            _difference(cell, report.tested_name, console)
    for client, reason in _reasons(report):
        console.print(f"{client}: not run: {reason}")
    for row in report.rows:
        for name, (official, ours) in row.measures.items():
            console.print(f"{row.client}: {name}: etcd {official:g}, {report.tested_name} {ours:g}")
    console.print(
        f"etcd {report.upstream_version} compared with {report.tested_name} (version {report.tested_version}): "
        f"{report.summary()}"
    )


def _matrix(report: Report) -> Table:
    """Return a table with one row per client, which groups the client's features by their result."""
    # One column per feature would not fit in a terminal.
    table = Table("Client", "Matching features", "Differing features", "Not run")
    for row in report.rows:
        table.add_row(row.title, *(_features(row, verdict) for verdict in Verdict))
    return table


def _features(row: Row, verdict: Verdict) -> Text:
    names = [cell.feature for cell in row.cells if cell.verdict is verdict]
    return Text(" ".join(names), style=MARKS[verdict].style)


def _difference(cell: Cell, name: str, console: Console) -> None:
    console.print(f"{cell.client}, {cell.feature}: different{': ' + cell.note if cell.note else ''}")
    for official, ours in differing(cell)[:SHOWN_MAX]:
        console.print(f"    etcd: {'(no line)' if official is None else official}")
        console.print(f"  {name:>6}: {'(no line)' if ours is None else ours}")


def _reasons(report: Report) -> dict[tuple[str, str], None]:
    return dict.fromkeys((cell.client, cell.note) for cell in report.cells if cell.verdict is Verdict.NOT_RUN)
