"""The totals, the JSON report and the terminal output of ``pyetcd conformance run``."""

from __future__ import annotations

import json
import threading
from collections import Counter

import pytest
from pyetcd.conformance import run_and_record_commands, skip_reasons
from pyetcd.conformance.case_format.case import Outcome, ResponseMessage
from pyetcd.conformance.case_format.case_files import load_all
from pyetcd.conformance.case_format.compare import compare
from pyetcd.conformance.case_format.id_mapping import IdMapping
from pyetcd.conformance.execution.runner import CaseResult
from pyetcd.conformance.generated.sequences import generated_cases
from pyetcd.conformance.report import Report, write_html, write_json
from pyetcd.conformance.report.text import write_text
from pyetcd.conformance.stress.as_case import STRESS_CASE
from pyetcd.conformance.stress.command import print_results
from pyetcd.conformance.stress.mixed.workload import MixedResult
from pyetcd.conformance.stress.recorded_run import Run
from pyetcd.conformance.terminal import terminal


@pytest.fixture
def report() -> Report:
    first, second = load_all(only=["traps/01*", "traps/02*"])
    results = [
        CaseResult(first, skip_counts=Counter({skip_reasons.LEADER: 2})),
        CaseResult(second, skip_reason=skip_reasons.NEEDS_NEW_SERVER),
    ]
    return Report("etcd", "3.7.1", results)


def test_totals_do_not_count_skipped_cases_as_run(report: Report) -> None:
    assert report.summary().endswith("in 1 case, 1 case skipped")
    assert "Cases that ran (1)" in write_html(report)


def test_skip_reasons_are_codes_in_json_and_explanations_in_the_text_report(
    report: Report,
) -> None:
    first, second = json.loads(write_json(report))["cases"]
    assert (first["skipped"], first["left_out"]) == ("", {"leader": 2})
    assert second["skipped"] == "needs_new_server"
    assert "would transfer leadership" in "".join(report.skip_messages())


def test_progress_bar_is_erased_before_a_message_is_printed(
    report: Report, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], request: pytest.FixtureRequest
) -> None:
    for name, value in {"TTY_COMPATIBLE": "1", "TERM": "xterm"}.items():
        monkeypatch.setenv(name, value)
    terminal.cache_clear()
    request.addfinalizer(terminal.cache_clear)
    for _ in run_and_record_commands._progress(terminal(), [report.results[0].case], CaseResult, 1):
        terminal().print("a notice")
    assert "\r\x1b[2Ka notice\n" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("header", "tls", "same"),
    [("Grpc-Metadata-Trailer", True, True), ("Grpc-Metadata-Trailer", False, False), ("Server", True, False)],
)
def test_comparison_ignores_an_extra_grpc_metadata_http_header_only_over_tls(
    header: str, tls: bool, same: bool
) -> None:
    """The header is part of a response from the JSON gateway. Other extra headers are reported."""
    bodies = (b"200 OK\n\n{}", f"200 OK\n{header}: x\n\n{{}}".encode())
    recorded, actual = (Outcome((ResponseMessage(body, len(body)),), None) for body in bodies)
    assert compare(recorded, actual, None, IdMapping(), False, tls=tls).same is same


def test_missed_cells_are_reported_without_failing_the_run(report):
    assert "did not reach" not in write_text(report, accepts_own_release=False) + write_html(report)
    cells = report.results[0].missed_cells = [f"overlap {number}" for number in range(12)]
    assert "overlap 9; and 2 more, which the HTML and JSON" in write_text(report, accepts_own_release=False)
    assert "overlap 11." in write_html(report) and json.loads(write_json(report))["missed_cells"] == cells
    assert report.same


def test_stress_command_reports_missed_cells_without_failing(capsys):
    run = Run(1, mixed=MixedResult(missed_cells=[f"overlap {number}" for number in range(12)]))
    assert print_results(terminal(), run, {})
    output = capsys.readouterr().err
    assert "did not reach 12 situations" in output and "overlap 9; and 2 more." in output


def test_sequences_run_in_parallel_with_the_long_one_first_and_the_stress_test_runs_alone():
    cases, started, together = [*generated_cases(1), STRESS_CASE], [], threading.Barrier(2, timeout=60)

    def work(case):
        started.append((case.name, threading.current_thread()))
        if case is cases[0] or "keepalive" in case.name:
            together.wait()
        return CaseResult(case)

    assert [each.case for each in run_and_record_commands._run_jobs(cases, work, 2, threading.Event())] == cases
    assert "generated/kubernetes_keepalive_1" in dict(started[:2])
    assert started[-1] == (STRESS_CASE.name, threading.current_thread())
