"""Render compatibility results as a self-contained HTML page with the result matrix, differences and all output."""

from __future__ import annotations

from html import escape

from pyetcd.conformance.report.page import render_page, table

from ..result_types import Cell, Row, Verdict
from .side_by_side_diff import side_by_side
from .totals import Report

CLASS = {Verdict.SAME: "same", Verdict.DIFFERENT: "different", Verdict.NOT_RUN: "not-run"}
NO_LINE = "<td class=absent>(no line)</td>"


def write_html(report: Report) -> str:
    """Return the compatibility report as the text of an HTML page."""
    worst = {0: Verdict.SAME, 1: Verdict.DIFFERENT, 2: Verdict.NOT_RUN}[report.exit_code()]
    return render_page(
        "Third-party client compatibility",
        "",
        worst.value,
        None if worst is Verdict.NOT_RUN else worst is Verdict.SAME,
        [
            f"<p>This report compares etcd {escape(report.upstream_version)} with {escape(report.tested_name)} "
            f"(version {escape(report.tested_version)}). "
            f"{escape(report.summary())}. Each cell shows the number of lines that were compared, or the number of "
            "differing lines after ≠.</p>",
            _matrix(report),
            _differences(report),
            _not_run(report),
            _measures(report),
            "<h2>All observations</h2>",
            *(_all_observations(row) for row in report.rows if row.ran),
        ],
    )


def _matrix(report: Report) -> str:
    columns = report.columns()
    head = "".join(f"<th scope=col><span>{escape(column)}</span></th>" for column in columns)
    body = "".join(_row(row, columns) for row in report.rows)
    return f"<div class=scroll><table class=matrix><thead><tr><th></th>{head}</tr></thead>{body}</table></div>"


def _row(row: Row, columns: list[str]) -> str:
    cells = {cell.feature: cell for cell in row.cells}
    data = "".join(_mark(cells.get(column)) for column in columns)
    return f"<tr><th scope=row>{escape(row.title)}</th>{data}</tr>"


def _mark(cell: Cell | None) -> str:
    if cell is None:
        return "<td></td>"
    text = {
        Verdict.SAME: str(len(cell.official)),
        Verdict.DIFFERENT: f"≠ {sum(a != b for a, b in side_by_side(cell))}",
        Verdict.NOT_RUN: "not run",
    }[cell.verdict]
    return f"<td class={CLASS[cell.verdict]} title='{escape(cell.note, quote=True)}'>{text}</td>"


def _differences(report: Report) -> str:
    found = [cell for cell in report.cells if cell.verdict is Verdict.DIFFERENT]
    if not found:
        return ""
    sections = "".join(
        f"<section><h3>{escape(cell.client)}: {escape(cell.feature)}</h3><p>{escape(cell.note)}</p>"
        f"{_lines(cell)}</section>"
        for cell in found
    )
    return f"<h2>Differences ({len(found)})</h2>{sections}"


def _lines(cell: Cell) -> str:
    rows = "".join(
        f"<tr{'' if left == right else ' class=different'}>{_line(left)}{_line(right)}</tr>"
        for left, right in side_by_side(cell)
    )
    return f"<table class=lines><tr><th>etcd</th><th>Server under test</th></tr>{rows}</table>"


def _line(text: str | None) -> str:
    return NO_LINE if text is None else f"<td>{escape(text)}</td>"


def _not_run(report: Report) -> str:
    found = dict.fromkeys((cell.client, cell.note) for cell in report.cells if cell.verdict is Verdict.NOT_RUN)
    if not found:
        return ""
    return "<h2>Not run</h2>" + table(("Client", "Reason"), found)


def _measures(report: Report) -> str:
    rows = [
        (row.title, name, f"{official:g}", f"{ours:g}")
        for row in report.rows
        for name, (official, ours) in row.measures.items()
    ]
    return "<h2>Measurements</h2>" + table(("Client", "Measurement", "etcd", "Server under test"), rows) if rows else ""


def _all_observations(row: Row) -> str:
    cells = "".join(f"<h3>{escape(cell.feature)}</h3>{_lines(cell)}" for cell in row.cells if cell.ran)
    return f"<details><summary>{escape(row.title)} <small>{row.seconds:.0f} s</small></summary>{cells}</details>"
