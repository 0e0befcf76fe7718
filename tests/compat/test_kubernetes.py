"""The parts of the Kubernetes suite that need no Kubernetes: error log grouping, result parsing and the report."""

from __future__ import annotations

import json
import shutil
from dataclasses import asdict
from pathlib import Path

import pytest
from pyetcd.compat.kubernetes import build, report, storage_suite
from pyetcd.compat.kubernetes.api_server_errors import ErrorLogReader, distinct_errors
from pyetcd.compat.kubernetes.etcd_backend import EtcdBackend
from pyetcd.compat.kubernetes.processes import ScenarioFailed
from pyetcd.compat.result_types import Cell, NotRun, Row

from tests.upstream_tools import require_tool

HEADER = "E1123 02:01:00.123456   12345"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (
            f'{HEADER} a.go:10] "failed" err="dial 127.0.0.1:4711"',
            f'{HEADER} a.go:11] "failed" err="dial 127.0.0.1:12"',
        ),
        (f"{HEADER} a.go:10] after 1.5s", f"{HEADER} a.go:10] after 20ms"),
        (
            f"{HEADER} a.go:10] pod 6b1f4a52-58a4-4e9f-8a1c-0d2f6f7a2b11 0xc000",
            f"{HEADER} a.go:10] pod 11111111-2222-3333-4444-555555555555 0xd1",
        ),
    ],
)
def test_error_lines_that_differ_only_in_variable_parts_are_grouped(first: str, second: str) -> None:
    assert len(distinct_errors([first, second])) == 1


def test_log_summary_groups_errors_by_source_file_and_message() -> None:
    """The summary ignores warnings."""
    lines = [
        f"{HEADER} a.go:1] x",
        f"{HEADER} b.go:1] x",
        f"{HEADER} a.go:1] y",
        "W1123 02:01:00.1 1 a.go:1] z",
        "text",
    ]
    assert distinct_errors(lines) == {"a.go x", "b.go x", "a.go y"}


@pytest.mark.parametrize(
    ("error", "count"),
    [
        (r"Get \"https://[::1]:6443/openapi/v3\": dial tcp [::1]:6443: connect: connection refused", 0),
        (r"Get \"https://[::1]:6443/openapi/v3\": context deadline exceeded", 1),
        ("transport: Error while dialing: dial tcp 127.0.0.1:2379: connect: connection refused", 1),
    ],
)
def test_refused_connection_is_ignored_only_if_the_api_server_fetches_its_own_schema(error, count):
    assert len(distinct_errors([f'{HEADER} a.go:1] "Unhandled Error" err="{error}"'])) == count


def test_error_log_reader_returns_each_line_only_once(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text(f"{HEADER} a.go:1] early\n")
    section = ErrorLogReader(log)
    assert section.read_new_errors() == ["a.go early"]
    with log.open("a") as file:
        file.write(f"{HEADER} a.go:1] late\n")
    assert section.read_new_errors() == ["a.go late"]


def test_results_of_tests_and_subtests_are_parsed_from_go_output() -> None:
    text = "=== RUN   TestA\n--- PASS: TestA (0.10s)\n    --- FAIL: TestB/part_1 (1.00s)\nok\n"
    assert list(storage_suite.outcomes(text)) == [("TestA", "pass"), ("TestB/part_1", "fail")]


def test_report_compares_the_results_and_the_performance_of_etcd_and_pyetcd() -> None:
    cells = (
        Cell("kubernetes", "lists", ("a", "b"), ("a", "c")),
        Cell("kubernetes", "apply", ("x",), ("x",)),
        Cell("kubernetes", "watches", note="why", ran=False),
    )
    row = Row("kubernetes", "kube-apiserver", cells, {"object created/s": (100.0, 150.0), "list ms": (10.0, 20.0)})
    page = report.render_markdown([row], report.RunConditions("v1.37.2", "3.7.1", "3.7.1", 0.5))
    assert "only etcd: `b`" in page and "only pyetcd: `c`" in page
    assert "| apply | 1 | same |" in page and "| watches | 0 | not run: why |" in page
    assert "| object created/s | 100 | 150 | 1.50 |" in page and "| list ms | 10 | 20 | 0.50 |" in page


def test_report_row_round_trips_through_json() -> None:
    row = Row(
        "kubernetes_storage", "tests", (Cell("k", "store", ("TestA pass",), ("TestA pass",)),), {"x": (1.0, 2.0)}, 3.0
    )
    assert report.row_from_json(json.loads(json.dumps(asdict(row)))) == row


@pytest.mark.parametrize("members", [1, 3])
def test_etcd_cluster_for_the_kubernetes_suite_becomes_healthy_again_after_its_leader_is_killed(
    members: int, tmp_path: Path
) -> None:
    store = EtcdBackend(str(require_tool("etcd")), tmp_path, members)
    try:
        store.start()
        assert len(store.urls) == members
        cpu_seconds = store.cpu_seconds()
        store.kill_leader()
        assert store.cpu_seconds() >= cpu_seconds
    finally:
        store.stop()
    assert len(list(tmp_path.glob("*.log"))) == members


def test_etcd_server_that_exits_ends_the_scenario_with_its_output(tmp_path):
    with pytest.raises(ScenarioFailed, match="exited with 3: last words"):
        EtcdBackend("sh -c 'echo last words; exit 3'", tmp_path).start()


def test_kubernetes_build_reports_an_error_if_the_go_toolchain_is_not_installed(monkeypatch, tmp_path):
    (tmp_path / "nice").symlink_to(shutil.which("nice"))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("PYETCD_COMPAT_CACHE", str(tmp_path))
    with pytest.raises(NotRun, match="go is not installed"):
        build.programs()
