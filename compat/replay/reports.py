"""Format the results of a replay for a terminal, and as JSON, JUnit XML and HTML."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import NamedTuple
from xml.etree import ElementTree

from pyetcd.conformance.baseline import describe_fixed
from pyetcd.conformance.report.junit import sanitize, to_xml
from pyetcd.conformance.report.page import render_page
from pyetcd.conformance.terminal import pluralize
from pyetcd.remote_cluster.versions import ClientChange
from rich.console import Console

from ..traffic_analysis.client_identity import ClientIdentity
from ..traffic_analysis.report_tables import Section, html_parts, print_sections
from .verdict_counts import DIFFERENT, SAME, SKIPPED, UNDECIDED, VERDICTS, DifferenceGroup, Results

HEADLINES = ("No differences", "Differences found", "Incomplete replay")
"""The result for each exit status."""


class ReplayReport(NamedTuple):
    """The results of a replay. ``name`` is the name of the server under test."""

    name: str
    version: str
    recorded_version: str
    results: Results
    has_json_clients: bool = False
    changes: Sequence[ClientChange] = ()

    def groups(self) -> list[tuple[tuple[ClientIdentity, str, str], DifferenceGroup]]:
        return sorted(self.results.differences.items(), key=lambda item: (item[1].example.revision, item[0]))

    def summary(self) -> list[str]:
        results, totals = self.results, self.results.totals()
        counts = ", ".join(f"{count} {verdict}" for verdict, count in totals.items())
        return [
            *results.notes,
            *results.problems,
            *map(describe_fixed, results.fixed()),
            f"Replayed {pluralize(sum(totals.values()), 'request')} on {self.name} ({self.version}): {counts}. "
            f"Compared {pluralize(results.events, 'watch event')}.",
        ]

    def verdict(self) -> str:
        """Return one line with the result and with everything that was not checked."""
        results, totals = self.results, self.results.totals()
        text = HEADLINES[results.exit_status()]
        if accepted := results.baseline.accepted_count:
            text += f", apart from {pluralize(accepted, 'accepted difference')}"
        gaps = [pluralize(totals[each], f"{each} request") for each in (UNDECIDED, SKIPPED) if totals[each]]
        if unexplained := results.rebuilt - results.lock_writes:
            gaps.append(
                f"{pluralize(unexplained, 'write')} without a replayed request (for example, writes that bypassed "
                "the recorder and lease expirations)"
            )
        if self.has_json_clients:
            gaps.append("the JSON format of the gateway's responses and errors")
        if self._has_client_without_discovery():
            gaps.append("member discovery by clients without a compared MemberList request")
        if self.changes:
            names = "; ".join(each.name for each in self.changes)
            gaps.append(f"how clients react to the changes since etcd {self.recorded_version} ({names})")
        return f"{text}. Not checked: {', '.join(gaps)}." if gaps else f"{text}."

    def _has_client_without_discovery(self) -> bool:
        verdicts = self.results.verdicts
        lists = (verdicts.get((client, "Cluster.MemberList"), Counter()) for client, _ in verdicts)
        return not all(each[SAME] or each[DIFFERENT] for each in lists)

    def tables(self) -> list[Section]:
        rows: defaultdict[ClientIdentity, list[tuple[object, ...]]] = defaultdict(list)
        for (client, name), counts in sorted(self.results.verdicts.items()):
            rows[client].append((name, *(counts[verdict] for verdict in VERDICTS)))
        reasons = [(*label, count) for label, count in sorted(self.results.reasons.items())]
        return [
            *(Section(f"Requests of {each}", ("RPC", *map(str.capitalize, VERDICTS)), rows[each]) for each in rows),
            Section("Accepted differences", ("RPC", "Field", "Actual"), list(self.results.baseline.accepted)),
            Section("Requests that were not compared", ("Verdict", "RPC", "Reason", "Requests"), reasons),
        ]


def _describe(field: str, group: DifferenceGroup) -> list[str]:
    example = group.example
    key = f", key {example.key}" if example.key else ""
    return [
        f"{field} differs in {pluralize(group.count, 'request')}, for example at revision {example.revision}{key}",
        f"    recorded:  {example.recorded}",
        f"    candidate: {example.actual}",
    ]


def show(report: ReplayReport, console: Console) -> None:
    print_sections(report.tables(), console)
    previous = None
    for (client, name, field), group in report.groups():
        if client != previous:
            console.print(f"Differences for {client}", style="bold", soft_wrap=True)
        previous = client
        console.print(f"  {name}: " + "\n".join(_describe(field, group)) + "\n", soft_wrap=True)
    console.print(*report.summary(), sep="\n", soft_wrap=True)
    status = report.results.exit_status()
    console.print(report.verdict(), soft_wrap=True, style="bold red" if status else "bold green")


def write_json(report: ReplayReport) -> str:
    results, totals = report.results, report.results.totals()
    content = {
        "name": report.name,
        "version": report.version,
        "recorded_version": report.recorded_version,
        "complete": not results.problems,
        "problems": results.problems,
        "notes": results.notes,
        "requests": sum(totals.values()),
        **totals,
        "watch_events": results.events,
        "rebuilt_revisions": results.rebuilt,
        "verdict": report.verdict(),
        "accepted": results.baseline.accepted_count,
        "accepted_differences": [entry._asdict() for entry in results.baseline.accepted],
        "fixed": [entry._asdict() for entry in results.fixed()],
        "differences": [
            {
                "client": client._asdict(),
                "rpc": name,
                "field": field,
                "count": each.count,
                "example": each.example._asdict(),
            }
            for (client, name, field), each in report.groups()
        ],
        "not_compared": [
            {"verdict": verdict, "rpc": name, "reason": reason, "count": count}
            for (verdict, name, reason), count in sorted(results.reasons.items())
        ],
        "rpcs": [
            {"client": client._asdict(), "rpc": name, **{verdict: counts[verdict] for verdict in VERDICTS}}
            for (client, name), counts in sorted(results.verdicts.items())
        ],
    }
    return json.dumps(content, indent=1) + "\n"


def write_html(report: ReplayReport) -> str:
    columns = "Client", "RPC", "Field", "Requests", "Example revision", "Example key", "Recorded", "Candidate"
    rows = [(str(client), name, field, each.count, *each.example) for (client, name, field), each in report.groups()]
    parts = html_parts([*report.summary(), report.verdict()], [Section("Differences", columns, rows), *report.tables()])
    status = report.results.exit_status()
    headline = "Only accepted differences" if report.results.baseline.accepted and not status else HEADLINES[status]
    return render_page("Replay on", report.name, headline, not status, parts)


def write_junit(report: ReplayReport) -> str:
    """Return JUnit XML with one test case for each combination of client and RPC.

    If the replay is incomplete, an additional test case reports an error.
    """
    results = report.results
    failures: dict[tuple[ClientIdentity, str], list[str]] = {label: [] for label in results.verdicts}
    for (client, name, field), group in report.groups():
        failures.setdefault((client, name), []).extend(_describe(field, group))
    suite = ElementTree.Element("testsuite", name=sanitize(f"replay on {report.name}"))
    for (client, name), lines in sorted(failures.items()):
        case = ElementTree.SubElement(suite, "testcase", classname=sanitize(str(client)), name=sanitize(name))
        counts = results.verdicts.get((client, name), Counter())
        text = ", ".join(f"{counts[verdict]} {verdict}" for verdict in VERDICTS)
        if lines:
            ElementTree.SubElement(case, "failure", message=sanitize(lines[0])).text = sanitize("\n".join(lines))
        elif not counts[SAME]:
            ElementTree.SubElement(case, "skipped", message=text)
        ElementTree.SubElement(case, "system-out").text = text
    if results.problems:
        case = ElementTree.SubElement(suite, "testcase", classname="replay", name="completeness")
        ElementTree.SubElement(case, "error", message=sanitize(" ".join(results.problems)))
    for attribute, path in {"tests": "*", "failures": "*/failure", "errors": "*/error", "skipped": "*/skipped"}.items():
        suite.set(attribute, str(len(suite.findall(path))))
    return to_xml(suite)
