"""Write a hunt's verdict as JSON, as JUnit XML and as one HTML page."""

from __future__ import annotations

import json
from dataclasses import asdict
from html import escape
from xml.etree.ElementTree import Element, SubElement

from ..report.html import page, table
from ..report.junit import clean, document
from .guarantees import MEANINGS
from .verdict import Find, Verdict


def as_json(verdict: Verdict) -> str:
    finds = [{**asdict(find), "certainty": find.certainty()} for find in verdict.finds.values()]
    return json.dumps(finds, indent=1) + "\n"


def as_junit(verdict: Verdict) -> str:
    """Return a test case for each guarantee."""
    suite = Element("testsuite", name=clean(f"hunt on {verdict.name}"), time=str(verdict.seconds))
    for guarantee in MEANINGS:
        _judge(SubElement(suite, "testcase", classname="hunt", name=guarantee), guarantee, verdict)
    for attribute, path in (("tests", "testcase"), ("failures", "*/failure"), ("skipped", "*/skipped")):
        suite.set(attribute, str(len(suite.findall(path))))
    SubElement(suite, "system-out").text = clean("\n".join([verdict.effort(), *verdict.omissions()]))
    return document(suite)


def _judge(case: Element, guarantee: str, verdict: Verdict) -> None:
    if find := verdict.finds.get(guarantee):
        SubElement(case, "failure", message=clean(find.headline())).text = clean(f"{find.certainty()}\n{find.command}")
    elif guarantee in verdict.known:
        SubElement(case, "skipped", message="broken, and known")


def as_html(verdict: Verdict) -> str:
    guarantees = [(name, meaning, _state(name, verdict)) for name, meaning in MEANINGS.items()]
    left_out = [(fault, f"left out, because {reason}") for fault, reason in verdict.left_out.items()]
    parts = [
        f"<p>{escape(verdict.effort())}.</p>",
        *map(_section, verdict.finds.values()),
        "<h2>Guarantees</h2>" + table(("guarantee", "meaning", "result"), guarantees),
        "<h2>Faults</h2>" + table(("fault", "times"), [*sorted(verdict.faults.items()), *left_out]),
    ]
    return page("Hunt on", verdict.name, verdict.summary(), not verdict.finds, parts)


def _state(guarantee: str, verdict: Verdict) -> str:
    return "broken" if guarantee in verdict.finds else "broken, and known" if guarantee in verdict.known else "kept"


def _section(find: Find) -> str:
    also = table(("also after", "what was seen"), find.also.items()) if find.also else ""
    return (
        f"<section><h3>{find.guarantee} <small>after {find.seconds:.0f} s; {find.certainty()}</small></h3>"
        f"<p>{escape(find.headline())}</p><pre class=call>{escape(find.command)}</pre>{also}</section>"
    )
