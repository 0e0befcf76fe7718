"""Parsing and rendering of case files."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from pyetcd.conformance.case_format.case import Status, StepKind
from pyetcd.conformance.case_format.case_files import CASES, load_all
from pyetcd.conformance.case_format.parse import CaseError, parse_case
from pyetcd.conformance.case_format.schema import rpc_for
from pyetcd.conformance.case_format.text_format import parse
from pyetcd.conformance.case_format.write import describe, render

EXAMPLE_CASE = """\
# A title
rule: kv#revisions, kv#put
server: --max-txn-ops=3

# one
@b KV.Put [token=$T gzip timeout=0.5] key: "a"
  value: "1"
  capture R = header.revision was 2
> header {
  revision: 2 }
= 0a02
  1802

KV.Put
! InvalidArgument "etcdserver: key is not provided"
open w Watch.Watch create_request { key: "a" }
w expect 2 any order
w quiet 0.5
! nothing
w cancel
w end
! Canceled
fill 1..3 KV.Put key: "k{i}"
http POST /v3/kv/range [A=b] {"key":[1]}
sleep 0.5
restart
# the end
"""


def read(text: str) -> list[str]:
    return parse_case(text, Path("x.txt"), "x").steps  # type: ignore[return-value]


def test_every_kind_of_step_is_parsed() -> None:
    case = parse_case(EXAMPLE_CASE, Path("x.txt"), "kv/x")
    put, refused, opened, expect, quiet, cancel, end, fill, http, sleep, restart = case.steps
    assert (case.title, case.group, case.flags) == ("A title", "kv", ["--max-txn-ops=3"])
    assert case.rules == ["kv#revisions", "kv#put"]
    assert case.needs == {"managed"}
    assert (put.client, put.options) == ("b", {"token": "$T", "gzip": "", "timeout": "0.5"})
    assert put.request == 'key: "a"\nvalue: "1"'
    assert (put.captures, put.captured) == ({"R": "header.revision"}, {"R": 2})
    assert put.outcome is not None and put.outcome.responses[0].body == bytes.fromhex("0a021802")
    assert refused.outcome is not None
    assert refused.outcome.status == Status("InvalidArgument", "etcdserver: key is not provided")
    assert (opened.kind, opened.name, opened.method) == (StepKind.OPEN, "w", "Watch.Watch")
    assert (expect.count, expect.any_order, expect.outcome) == (2, True, None)
    assert quiet.outcome is not None and not quiet.outcome.responses and quiet.outcome.status is None
    assert cancel.kind is StepKind.CANCEL
    assert end.outcome is not None and end.outcome.status == Status("Canceled", None)
    assert list(fill.numbers) == [1, 2, 3]
    assert (http.method, http.options, http.request) == ("POST /v3/kv/range", {"A": "b"}, '{"key":[1]}')
    assert (sleep.seconds, restart.kind) == (0.5, StepKind.RESTART)


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("KV.Nope key: 1", "unknown RPC KV.Nope"),
        ("what is this", "invalid step: what is this"),
        ("  continued", "unexpected indentation"),
        ("= 0a", "a recorded response appears before the first step"),
        ("w expect many", "Use the form 'STREAM expect"),
        ("w end now", "end takes no arguments"),
        ("fill a KV.Put", "Use this form: fill"),
        ("http NOWHERE", "Use this form: http"),
    ],
)
def test_invalid_line_is_reported_with_file_and_line_number(line: str, sentence: str) -> None:
    with pytest.raises(CaseError, match=f"x.txt:2: .*{sentence}"):
        read("# title\n" + line)


def test_every_conformance_case_can_be_parsed_and_has_recorded_responses() -> None:
    cases = load_all()
    assert sum(1 for case in cases for step in case.steps if step.outcome is not None) >= 600
    assert [case.name for case in cases if not case.recorded] == []


def test_conformance_cases_give_members_only_loopback_peer_urls() -> None:
    for case in load_all():
        allowed = {"127.0.0.1", "localhost", "[::1]", "%zz"}  # The last host is invalid, and is rejected.
        if case.members > 1:  # The runner replaces these names with the members' addresses.
            allowed |= {f"m{number + 1}" for number in range(case.members)}
        requests = " ".join(step.request for step in case.steps if "peerURLs" in step.request)
        assert set(re.findall(r'://(\[.*?\]|[^:/"]+)', requests)) <= allowed, case.name


def test_every_documented_compatibility_pitfall_has_a_conformance_case() -> None:
    found = {path.name[:2] for path in (CASES / "traps").glob("*.txt")}
    assert {f"{number:02}" for number in range(1, 31)} <= found


@pytest.mark.parametrize("case", load_all(), ids=lambda case: case.name)
def test_parsing_and_serializing_a_case_file_gives_the_original_text(case) -> None:  # type: ignore[no-untyped-def]
    """This shows that the decoded text in the file matches the recorded bytes."""
    assert render(case) == case.path.read_text(encoding="utf-8")


def test_recorded_responses_round_trip_through_the_text_format() -> None:
    opened: dict[str, str] = {}
    for case in load_all(only=["kv"]):
        for step in case.steps:
            opened[step.name] = step.method or opened.get(step.name, "")
            for response in step.outcome.responses if step.outcome else ():
                kind = rpc_for(step.method or opened[step.name]).response
                if response.body is not None:
                    text = describe(response.body, kind).replace("\n", " ")
                    assert parse(text, kind).SerializeToString() == response.body
