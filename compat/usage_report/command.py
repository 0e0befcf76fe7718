"""Run ``pyetcd compat report``, and format its results for a terminal, as JSON and as HTML."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable
from dataclasses import asdict
from itertools import groupby
from typing import Any

from pyetcd.backup.value_format import escape_unprintable
from pyetcd.conformance.report.page import render_page
from pyetcd.conformance.report.write_reports import write_reports
from pyetcd.conformance.terminal import pluralize

from ..traffic_analysis.client_identity import ClientIdentity
from ..traffic_analysis.open_recording import open_recording
from ..traffic_analysis.report_tables import Section, console_for, display_key, html_parts, print_sections
from ..traffic_analysis.stream_assembly import assemble
from .request_counts import Sample, Usage

MAX_USAGE_ROWS = 1000
Document = dict[str, Any]


def run(arguments: argparse.Namespace) -> int:
    """Write the reports, and return the exit status.

    Raises:
        NotRun: If the recording is missing or unusable, the report options conflict, or the temporary database cannot
            be written.
        OSError: If a file of the recording cannot be read, or a report cannot be written.
    """
    with open_recording(arguments) as (recording, database):
        usage = Usage(database, arguments.top)
        usage.count(assemble(recording.calls()))
        document = describe(usage, recording.manifest.server_version)
    write_reports(arguments, document, json=lambda content: json.dumps(content, indent=1) + "\n", html=write_html)
    console = console_for(arguments)
    if not (arguments.json or arguments.html):
        print_sections(_sections(document), console)
    console.print(*_summary(document), sep="\n", soft_wrap=True)
    return 0


def describe(usage: Usage, version: str) -> Document:
    """Return the usage report as a JSON-compatible dictionary. The terminal and HTML reports are built from it."""
    clients = sorted(usage.clients.items(), key=lambda item: (-item[1].requests, item[0]))
    rows = usage.rpcs.top(MAX_USAGE_ROWS)
    return {
        "recorded_version": escape_unprintable(version),
        "seconds": round(max(0.0, usage.end.time), 3),
        "complete": usage.end.complete,
        "ended_because": escape_unprintable(usage.end.reason),
        "requests": sum(totals.requests for _, totals in clients),
        "undecoded": usage.undecoded,
        "clients": [{"client": client._asdict(), **asdict(totals)} for client, totals in clients],
        "usage": [_usage_row(*row) for row in sorted(rows, key=lambda row: row[0].split(b"\n"))],
        "omitted_usage_rows": len(usage.rpcs) - len(rows),
        "hottest_keys": [
            {"key": display_key(key), "reads": reads, "writes": writes}
            for key, reads, writes in usage.keys.top(usage.top)
        ],
        "largest_requests": _samples(usage.largest),
        "slowest_requests": _samples(usage.slowest),
    }


def _usage_row(label: bytes, successes: int, errors: int) -> Document:
    *client, name, options, prefix = label.decode().split("\n")
    row = {"client": ClientIdentity(*client)._asdict(), "rpc": name, "options": options.split(), "prefix": prefix}
    return {**row, "requests": successes + errors, "errors": errors}


def _samples(heap: list[tuple[float, Sample]]) -> list[Document]:
    return [
        {**each._asdict(), "client": each.client._asdict(), "seconds": round(each.seconds, 6), "at": round(each.at, 3)}
        for _, each in sorted(heap, reverse=True)
    ]


def _summary(document: Document) -> list[str]:
    counts = pluralize(document["requests"], "request"), pluralize(len(document["clients"]), "client")
    version, seconds = document["recorded_version"], document["seconds"]
    lines = [f"The recording of etcd {version} covers {seconds:.1f} s and contains {counts[0]} from {counts[1]}."]
    if not document["requests"]:
        lines.append("The recording is empty. Check that the clients connect to the recorder, and record again.")
    if not document["complete"]:
        lines.append(f"The recording is incomplete: {document['ended_because']}.")
    if document["undecoded"]:
        lines.append(f"Requests or connections that could not be decoded: {document['undecoded']}.")
    if omitted := document["omitted_usage_rows"]:
        lines.append(
            f"The RPC tables omit {pluralize(omitted, 'row')} in total. Omitted rows have the fewest requests."
        )
    return lines


def _sections(document: Document) -> list[Section]:
    counts = {"requests": "Requests", "errors": "Errors"}
    sizes = {"request_bytes": "Request bytes", "response_bytes": "Response bytes"}
    usage = {"rpc": "RPC", "options": "Options", "prefix": "Prefix", **counts}
    request = {"client": "Client", "rpc": "RPC", "key": "Key"}
    by_client = groupby(document["usage"], lambda row: ClientIdentity(**row["client"]))
    return [
        _section("Clients", document["clients"], {"client": "Client", **counts, **sizes}),
        *(_section(f"RPCs of {client}", rows, usage) for client, rows in by_client),
        _section("Hottest keys", document["hottest_keys"], {"key": "Key", "reads": "Reads", "writes": "Writes"}),
        _section("Largest requests", document["largest_requests"], {**request, **sizes}),
        _section("Slowest requests", document["slowest_requests"], {**request, "seconds": "Duration (ms)"}),
    ]


def _section(title: str, rows: Iterable[Document], columns: dict[str, str]) -> Section:
    """Return a table. ``columns`` maps the fields of a row to their headings."""
    return Section(title, list(columns.values()), [[_cell(field, row[field]) for field in columns] for row in rows])


def _cell(field: str, value: Any) -> object:
    if field == "client":
        return ClientIdentity(**value).short_name
    if field == "options":
        return ", ".join(value)
    return round(value * 1000, 1) if field == "seconds" else value


def write_html(document: Document) -> str:
    verdict = "Complete recording" if document["complete"] else "Incomplete recording"
    parts = html_parts(_summary(document), _sections(document))
    return render_page("etcd usage by client", "", verdict, document["complete"], parts)
