"""Tests of tests/upstream, which runs etcd's own test suites. They cover output parsing and the lists of tests."""

from __future__ import annotations

import pytest

from tests.upstream import __main__ as command
from tests.upstream import lists, report
from tests.upstream.checkout import SUITES, Suite
from tests.upstream.lists import Line
from tests.upstream.run import Outcome, pattern, verdicts

LOG = """\x16=== RUN   TestA
\x16=== RUN   TestA/one
    logger.go:146: --- FAIL: TestA/not_this
\x16    --- PASS: TestA/one (0.10s)
\x16=== RUN   TestA/two
\x16    --- SKIP: TestA/two (0.00s)
\x16=== RUN   TestA/three
panic: test timed out
"""


def test_go_test_results_omit_parent_tests_and_count_unfinished_tests_as_failed() -> None:
    assert verdicts(LOG) == {"TestA/one": "pass", "TestA/two": "skip", "TestA/three": "fail"}


def test_selected_test_cases_are_converted_to_a_pattern_for_the_run_flag_of_go_test() -> None:
    assert pattern("TestA", []) == "^TestA$"
    assert pattern("TestA", ["TestA/one/x.y", "TestA/two"]) == r"^TestA$/^(one|two)$/^(x\.y)$"


def test_each_failed_upstream_test_is_listed_with_a_reason_or_marked_unexplained() -> None:
    chosen = [Line("e2e", "TestA/one", "pass"), Line("e2e", "TestB", "pass")]
    results = {("e2e", "TestA/one"): "fail", ("e2e", "TestB"): "fail"}
    text = report.failing(chosen, [Line("e2e", "TestA/one", "because")], results)
    assert "| because | `TestA` |" in text and f"| {report.UNEXPLAINED} | `TestB` |" in text


def test_lists_of_selected_and_excluded_upstream_tests_are_consistent() -> None:
    chosen, excluded = lists.read(lists.SELECTED), lists.read(lists.LEFT_OUT)
    names = [(line.suite, line.case) for line in [*chosen, *excluded]]
    assert len(names) == len(set(names)) and len(chosen) > 500
    for line in lists.read(lists.REASONS):
        assert any(lists.reason([line], one.suite, one.case) for one in chosen), line


@pytest.mark.parametrize(
    ("test", "attempts", "on_etcd", "status", "text"),
    [
        ("TestMemberRemove", ["pass"], None, 0, "No case fails"),
        ("TestMemberRemove", ["fail", "fail"], "fail", 1, "expected pass, got fail"),
        ("TestMemberRemove", ["skip", "skip"], None, 1, "expected pass, got skip"),
        ("TestMemberRemove", ["fail", "pass"], None, 0, "only after a failed attempt: `TestMemberRemove`"),
        ("TestCtlV3DefragOffline", ["fail"], None, 0, "bbolt"),
        ("TestCtlV3DefragOffline", ["pass"], None, 1, "expected fail, got pass"),
        ("TestWatchDelayForEvent", ["fail", "fail"], "pass", 1, "expected pass, got fail"),
        ("TestWatchDelayForEvent", ["fail", "fail"], "fail", 0, report.FAILS_ON_ETCD),
    ],
)
def test_run_passes_only_if_each_case_has_its_expected_result(
    test, attempts, on_etcd, status, text, monkeypatch, capsys
):
    remaining = iter(attempts)

    def run_test(suite, name, server, cases, limit):
        verdict = "pass" if name != test else on_etcd if command.is_etcd(server) else next(remaining)
        return Outcome(dict.fromkeys(cases, verdict), "")

    monkeypatch.setattr(command, "run_test", run_test)
    monkeypatch.setattr(command, "suites", lambda: [Suite(name, None, None, None) for name in SUITES])
    monkeypatch.setattr("sys.argv", ["upstream", "--only", test])
    assert command.main() == status
    assert text in capsys.readouterr().out


def test_second_attempt_starts_only_after_all_other_tests_have_finished(monkeypatch):
    finished = []

    def run_test(suite, name, server, cases, limit):
        is_first = name == "TestWatchDelayForPeriodicProgressNotification" and name not in finished
        finished.append(name)
        return Outcome(dict.fromkeys(cases, "fail" if is_first else "pass"), "")

    monkeypatch.setattr(command, "run_test", run_test)
    monkeypatch.setattr(command, "suites", lambda: [Suite(name, None, None, None) for name in SUITES])
    monkeypatch.setattr("sys.argv", ["upstream", "--only", "TestWatchDelay"])
    assert command.main() == 0
    assert len(finished) == 4 and finished[-1] == finished[0]


@pytest.mark.parametrize(("result", "status"), [("{}/Kill", 0), ("TestRobustnessRegression", 1)])
def test_robustness_run_fails_if_a_scenario_did_not_run(result, status, monkeypatch):
    monkeypatch.setattr(command.robustness, "play", lambda name, *_: Outcome({result.format(name): "pass"}, ""))
    monkeypatch.setattr("sys.argv", ["upstream", "robustness"])
    assert command.main() == status
