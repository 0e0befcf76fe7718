"""Write the results as JSON, with the output from both servers for every client and feature."""

from __future__ import annotations

import json

from ..result_types import Cell, Row
from .totals import Report


def write_json(report: Report) -> str:
    rows = [_row(row) for row in report.rows]
    whole = {
        "official": report.upstream_version,
        "ours": report.tested_version,
        "summary": report.summary(),
        "clients": rows,
    }
    return json.dumps(whole, indent=1, ensure_ascii=False) + "\n"


def _row(row: Row) -> dict[str, object]:
    return {
        "client": row.client,
        "title": row.title,
        "seconds": round(row.seconds, 1),
        "measures": {name: {"official": pair[0], "ours": pair[1]} for name, pair in row.measures.items()},
        "features": [_cell(cell) for cell in row.cells],
    }


def _cell(cell: Cell) -> dict[str, object]:
    return {
        "feature": cell.feature,
        "verdict": cell.verdict.value,
        "note": cell.note,
        "official": cell.official,
        "ours": cell.ours,
    }
