"""Tests of tests/upstream, which runs etcd's own test suites. They cover output parsing and the lists of tests."""

from __future__ import annotations

from tests.upstream import lists, report
from tests.upstream.lists import Line
from tests.upstream.run import pattern, verdicts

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
    text = report.failing(chosen, [Line("e2e", "TestA/*", "because")], results)
    assert "| because | `TestA` |" in text and f"| {report.UNEXPLAINED} | `TestB` |" in text


def test_lists_of_selected_and_excluded_upstream_tests_are_consistent() -> None:
    chosen, excluded = lists.read(lists.SELECTED), lists.read(lists.LEFT_OUT)
    names = [(line.suite, line.case) for line in [*chosen, *excluded]]
    assert len(names) == len(set(names)) and len(chosen) > 500
    for line in lists.read(lists.REASONS):
        assert any(lists.reason([line], one.suite, one.case) for one in chosen), line
