"""Write the result of a fault-injection test as JSON, as JUnit XML and as a self-contained HTML page."""

from __future__ import annotations

import json
from dataclasses import asdict
from html import escape
from xml.etree.ElementTree import Element, SubElement

from ..report.html import page, table
from ..report.junit import clean, document
from .guarantees import MEANINGS
from .verdict import HuntResult, Violation


def as_json(verdict: HuntResult) -> str:
    """Return the list of violations as JSON."""
    return json.dumps(_violations(verdict), indent=1) + "\n"


def as_json_summary(verdict: HuntResult) -> str:
    """Return a JSON object with the violations and with the faults that the test covered."""
    summary = {
        "summary": verdict.summary(),
        "seconds": verdict.seconds,
        "rounds": verdict.rounds,
        "requests": verdict.calls,
        "guarantees": {name: verdict.state(name) for name in MEANINGS},
        "violations": _violations(verdict),
        "faults_injected": dict(sorted(verdict.faults.items())),
        "faults_not_tried": verdict.not_tried,
        "faults_skipped": verdict.left_out,
    }
    return json.dumps(summary, indent=1) + "\n"


def _violations(verdict: HuntResult) -> list[dict[str, object]]:
    return [{**asdict(violation), "certainty": violation.certainty()} for violation in verdict.finds.values()]


def as_junit(verdict: HuntResult) -> str:
    """Return JUnit XML with one test case for each guarantee."""
    suite = Element("testsuite", name=clean(f"hunt on {verdict.name}"), time=str(verdict.seconds))
    for guarantee in MEANINGS:
        _add_outcome(SubElement(suite, "testcase", classname="hunt", name=guarantee), guarantee, verdict)
    for attribute, path in (("tests", "testcase"), ("failures", "*/failure"), ("skipped", "*/skipped")):
        suite.set(attribute, str(len(suite.findall(path))))
    SubElement(suite, "system-out").text = clean("\n".join([verdict.effort(), *verdict.omissions(), verdict.summary()]))
    return document(suite)


def _add_outcome(case: Element, guarantee: str, verdict: HuntResult) -> None:
    if violation := verdict.finds.get(guarantee):
        SubElement(case, "failure", message=clean(violation.headline())).text = clean(
            f"{violation.certainty()}\n{violation.command}"
        )
    elif (state := verdict.state(guarantee)) != "held":
        SubElement(case, "skipped", message=state)


def as_html(verdict: HuntResult) -> str:
    guarantees = [(name, meaning, verdict.state(name)) for name, meaning in MEANINGS.items()]
    faults = [
        *sorted(verdict.faults.items()),
        *((fault, "no time to try") for fault in verdict.not_tried),
        *((fault, f"skipped because {reason}") for fault, reason in verdict.left_out.items()),
    ]
    parts = [
        f"<p>{escape(verdict.effort())}.</p>",
        *map(_section, verdict.finds.values()),
        "<h2>Guarantees</h2>" + table(("Guarantee", "Meaning", "Result"), guarantees),
        "<h2>Faults</h2>" + table(("Fault", "Times injected"), faults),
    ]
    return page("Fault injection test of", verdict.name, verdict.summary(), not verdict.finds, parts)


def _section(violation: Violation) -> str:
    also = table(("Also violated after", "Observation"), violation.also.items()) if violation.also else ""
    return (
        f"<section><h3>{violation.guarantee} <small>after {violation.seconds:.0f} s; "
        f"{violation.certainty()}</small></h3>"
        f"<p>{escape(violation.headline())}</p><pre class=call>{escape(violation.command)}</pre>{also}</section>"
    )
