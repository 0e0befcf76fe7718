"""Upstream etcd agrees with the expected responses of the generated sequences, and a failure is minimized."""

import json
import zlib
from contextlib import closing

import grpc
import pytest
from pyetcd.conformance.generated.reference import ReusedServer
from pyetcd.conformance.generated.runner import SequenceRunner
from pyetcd.conformance.generated.sequences import generated_cases
from pyetcd.conformance.report.causes import by_cause, describe_cause

from tests.conformance.planted.bugs import BUGS
from tests.conformance.planted.checkers import conformance
from tests.conformance.tampering_proxy import Bug
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


def test_upstream_etcd_passes_the_default_sequences_and_their_requests_are_unchanged():
    with (
        closing(ReusedServer(f"{require_tool('etcd')} --unsafe-no-fsync")) as etcd,
        closing(SequenceRunner(etcd, kubernetes=False)) as runner,
    ):
        results = [runner.run(case) for case in generated_cases(1)]
    assert [describe_cause(*each) for each in by_cause(results).items()] == []
    assert all(result.same and result.steps for result in results)
    requests = "\n".join(step.source[0] for result in results for step in result.case.steps)
    assert zlib.crc32(requests.encode()) == 3253437393, "users' baselines name these requests, so keep them"


def test_failed_sequence_is_reduced_to_a_few_requests_and_a_baseline_accepts_it(tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.generated.runner.SHRINK_SECONDS", 1e6)
    monkeypatch.chdir(tmp_path)
    run = [BUGS["page-count"].bug], "run", "--kubernetes", "--only=generated/kubernetes_history_1", "--html=page"
    assert conformance(*run, "--json=report", "--write-baseline=baseline") == 1
    (case,) = json.loads((tmp_path / "report").read_text())["cases"]
    assert len(case["reproduction"]) < 10 and case["reproduction"][-1].startswith("# count: expected")
    assert "Requests that reproduce" in (tmp_path / "page").read_text("utf-8")
    assert conformance(*run, "--baseline=baseline") == 0
    page = (tmp_path / "page").read_text("utf-8")
    assert "<h2>Accepted differences" in page and "Matches etcd" not in page and "100.00%" not in page


def end_stream_on_cancel(response, state):
    return [grpc.StatusCode.CANCELLED] if response.canceled and not response.compact_revision else None


def test_kubernetes_profile_fails_when_canceling_a_watcher_ends_its_stream(monkeypatch, capsys):
    monkeypatch.setattr("pyetcd.conformance.generated.runner.SHRINK_SECONDS", 0)
    monkeypatch.setattr("pyetcd.conformance.generated.kubernetes_moves.MANY_OBJECTS", 1)
    bug = Bug("Watch.Watch", response=end_stream_on_cancel)
    assert conformance([bug], "run", "--kubernetes", "--only=generated/kubernetes_load_1") == 1
    assert "a planted failure" in capsys.readouterr().err
