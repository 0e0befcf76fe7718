"""Render a run as a self-contained HTML page with the results by cause, by RPC and topic, and by test case."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape

from ..baseline import describe_cause_entries, describe_fixed, group_by_cause
from ..case_format.allowed_differences import load_allowed_differences
from ..execution.runner import CaseResult
from ..skip_reasons import NOT_USED_BY_KUBERNETES
from ..stress.mixed.coverage import describe_missed_cells
from .coverage_matrix import Cell, matrix
from .differences import cause_details, cause_table
from .page import render_page, table
from .totals import Report


def write_html(report: Report) -> str:
    """Return the conformance report as the text of an HTML page."""
    harmless, missed = report.harmless, describe_missed_cells(report.missed_cells, limit=None)
    passed = "Only harmless differences" if harmless else "Matches etcd"
    passed = "Only accepted differences" if report.accepted else passed
    verdict = passed if report.same else "Differs from etcd" if report.failures else "Stopped early"
    how = "in the fields that Kubernetes reads" if report.kubernetes else "byte by byte"
    fixed = [*describe_cause_entries("Fixed", report.fixed_causes), *map(describe_fixed, report.fixed)]
    accepted = [(cause, ", ".join(cases)) for cause, cases in group_by_cause(report.accepted_causes).items()]
    parts = [
        cause_table(report),
        _section("Result for each version", ("Kubernetes", "Worst effect"), list(report.kubernetes_verdicts().items())),
        f"<p>{escape(report.summary())}. The responses were compared with those of etcd 3.7.1, {how}.</p>",
        *(f"<p>{escape(text)}</p>" for text in (report.verdict(), missed, *fixed) if text),
        cause_details(report),
        *(_reproduction(result) for result in report.results if result.reproduction),
        _section(
            "Harmless differences",
            ("Field that Kubernetes does not read", "Example", "Cases"),
            [(each.field, each.example, each.describe_cases()) for each in harmless],
        ),
        _section("Accepted causes", ("Cause", "Cases"), accepted),
        _section("Accepted differences", ("Step", "Field", "Actual"), report.accepted_entries),
        _matrix(report),
        _case_list("Cases that could not run to completion", [(r, r.error) for r in report.errored]),
        _case_list(
            "Skipped cases", [(r, r.skip_reason) for r in report.skipped if r.skip_reason != NOT_USED_BY_KUBERNETES]
        ),
        _case_list("Cases with skipped steps", [(r, note) for r in report.results for note in r.notes]),
        _allowed_differences(report),
        _cases(report),
    ]
    return render_page("Conformance of", report.name, verdict, report.same, parts)


def _section(title: str, columns: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    return f"<h2>{title}</h2>{table(columns, rows)}" if rows else ""


def _reproduction(result: CaseResult) -> str:
    lines = escape("\n".join(result.reproduction))
    return f"<h2>Requests that reproduce {escape(result.case.name)}</h2><pre class=call>{lines}</pre>"


def _matrix(report: Report) -> str:
    rows, columns, cells = matrix(report)
    head = "".join(f"<th scope=col title='{escape(title)}'>{escape(column)}</th>" for column, title in columns.items())
    lines = []
    for row in rows:
        data = "".join(_cell(cells.get((row, column))) for column in columns)
        lines.append(f"<tr><th scope=row>{escape(row)}</th>{_cell(rows[row])}{data}</tr>")
    return (
        "<h2>Results by RPC and topic</h2><p>Each column is a page of the protocol reference. A cell shows the number "
        "of steps, or matching steps / all steps if any step differs."
        f"</p><div class=scroll><table class=matrix><thead><tr><th>RPC</th><th>Total</th>{head}</tr></thead>"
        f"<tbody>{''.join(lines)}</tbody></table></div>"
    )


def _cell(cell: Cell | None) -> str:
    if cell is None:
        return "<td></td>"
    if cell.same == cell.total:
        return f"<td class=same>{cell.total}</td>"
    return f"<td class=different>{cell.same}/{cell.total}</td>"


def _case_list(title: str, found: list[tuple[CaseResult, str]]) -> str:
    if not found:
        return ""
    return f"<h2>{title} ({len(found)})</h2>" + table(("Case", "Reason"), ((r.case.name, why) for r, why in found))


def _allowed_differences(report: Report) -> str:
    used = report.allowed_counts()
    rows = "".join(
        f"<tr><td>{escape(entry.path)}</td><td>{escape(entry.how)}</td><td>{escape(entry.reason)}</td>"
        f"<td>{used.get(entry.path, 0)}</td></tr>"
        for entry in load_allowed_differences()
        if entry.path in used
    )
    head = "<tr><th>Field</th><th>Tolerance</th><th>Reason</th><th>Steps</th></tr>"
    return f"<h2>Permitted differences</h2><table class=where>{head}{rows}</table>" if rows else ""


def _cases(report: Report) -> str:
    rows = "".join(
        f"<tr class={'same' if result.same and not result.stop_reason else 'different'}>"
        f"<td>{escape(result.case.name)}</td>"
        f"<td>{escape(result.case.title)}</td><td>{len(result.compared_steps)}</td><td>{result.seconds:.1f}</td></tr>"
        for result in report.ran
    )
    head = "<tr><th>Case</th><th>Description</th><th>Steps</th><th>Seconds</th></tr>"
    title = f"Cases that ran ({len(report.ran)})"
    return f"<details><summary>{title}</summary><table class=where>{head}{rows}</table></details>"
