"""The verdict gives the worst effect for each Kubernetes version, and claims only what the run has checked."""

import json
from unittest.mock import Mock

import grpc
import pytest
from pyetcd.conformance.baseline import CauseEntry, Entry
from pyetcd.conformance.baseline_by_cause import AppliedBaseline
from pyetcd.conformance.cli import main
from pyetcd.conformance.stress import phases
from pyetcd.conformance.stress.as_case import run_stress_case
from pyetcd.conformance.stress.recorded_run import Run
from pyetcd.conformance.stress.version_evidence import confirm_version
from pyetcd.conformance.targets.server_process import ServerProcess

from pyetcd.testing import Etcd
from tests.conformance.planted.bugs import BUGS, returns
from tests.conformance.server_commands import kine_command
from tests.conformance.tampering_proxy import Bug, tampering_proxy

KEEPS_HISTORY = Bug("KV.Compact", lambda request: setattr(request, "revision", 1))
COMPACTION = "--dedicated-cluster", "--only=kubernetes/compact*"


@pytest.fixture
def run(capsys):
    def run(bugs, *options, texts=None):
        with Etcd() as etcd, tampering_proxy(etcd.endpoint, texts=texts, bugs=bugs) as url:
            status = main(["run", "--kubernetes", f"--endpoint={url}", "--json=-", *options])
        output = capsys.readouterr()
        report = json.loads(output.out)
        lines = [f"Kubernetes {version}: {text}." for version, text in report["kubernetes_versions"].items()]
        assert output.err.splitlines()[-3:] == [*lines, report["verdict"]]
        return status, report, output.err

    return run


def test_correct_server_has_no_difference_for_both_versions_and_an_unchanged_baseline(run, tmp_path):
    status, report, _ = run([], *COMPACTION, "--only=kubernetes/without_prev_kv", f"--write-baseline={tmp_path}/b")
    assert (status, report["kubernetes_versions"]) == (0, dict.fromkeys(("1.37", "1.38"), "no difference found"))
    assert "The tests cover Kubernetes 1.37 and 1.38." in report["verdict"]
    assert [json.loads(line)["field"] for line in (tmp_path / "b").read_text().splitlines()] == ["profile"]


@pytest.mark.parametrize(
    ("option", "advice"), [(COMPACTION[1], "pass --dedicated-cluster"), (COMPACTION[0], "--only kubernetes/compacted")]
)
def test_run_without_compaction_passes_but_names_the_missing_option(option, advice, run):
    status, report, _ = run([], "--only=kubernetes/create", option)
    assert status == 0 and advice in report["verdict"] and "cover" not in report["verdict"]
    assert report["kubernetes_versions"]["1.37"] == "no difference found, but compaction was not tested"


def reject_version_comparison(_, state):
    return [grpc.StatusCode.UNIMPLEMENTED] if any(each.version for each in state["request"].compare) else None


def test_rejected_compactor_fails_on_a_dedicated_cluster(run):
    status, report, _ = run([Bug("KV.Txn", response=reject_version_comparison)], *COMPACTION)
    assert status == 1 and report["kubernetes_versions"]["1.37"].startswith("compaction can fail")


@pytest.mark.parametrize(
    ("rpc", "path", "expected"),
    [("KV.Range", "kvs.version", 0), ("KV.Txn", "responses.response_range.kvs.version", 1)],
)
def test_wrong_version_of_the_compactor_key_fails_only_in_the_transaction(rpc, path, expected, run):
    status, _, _ = run([returns(rpc, path, lambda version: version + 1)], "--dedicated-cluster", "--only=*compactor*")
    assert status == expected


@pytest.mark.all
def test_compactor_passes_twice_on_kine_which_cannot_delete_its_key(capsys):
    with ServerProcess(kine_command()) as kine:
        command = ["run", f"--endpoint={kine.endpoint}", "--dedicated-cluster", "--only=*compactor*"]
        assert [main([*command, "--allow-dirty"]), main(command)] == [0, 0]
    assert capsys.readouterr().err.count("steps match in 2 cases") == 2


def test_every_line_says_that_compaction_was_not_tested_without_a_dedicated_cluster_even_after_a_failure(run):
    _, report, _ = run([BUGS["page-count"].bug], COMPACTION[1], "--only=kubernetes/list_pages")
    assert all(each.endswith("; compaction was not tested") for each in report["kubernetes_versions"].values())


def test_member_that_is_not_called_dedicated_does_not_get_the_compactor_transaction(capsys):
    with Etcd() as etcd:
        assert main(["run", "--kubernetes", f"--endpoint={etcd.endpoint}", COMPACTION[1]]) == 0
    assert "1.37: no difference found, but compaction was not tested" in capsys.readouterr().err


def one_response_for_each_event(response, _):
    return [type(response)(header=response.header, events=[each]) for each in response.events] or None


def hide_old_object(response, state):
    if 0 < state["request"].revision < response.header.revision:
        del response.kvs[:]
        response.count = 0


def change_last_event(response, state):
    if response.events:
        response.events[-1].kv.value = b"other"
    return one_response_for_each_event(response, state)


@pytest.mark.parametrize("bugs", [[], [Bug("Watch.Watch", response=one_response_for_each_event)]])
def test_true_data_at_a_compacted_revision_is_a_harmless_difference(bugs, run):
    status, report, _ = run([KEEPS_HISTORY, *bugs], *COMPACTION)
    assert [each["name"] for each in report["causes"]] == ["Compacted revisions stay readable"]
    assert status == 1 and "harmless" in report["kubernetes_versions"]["1.37"]


@pytest.mark.parametrize(
    "bug", [Bug("KV.Range", response=hide_old_object), Bug("Watch.Watch", response=change_last_event)]
)
def test_wrong_data_at_a_compacted_revision_fails_even_if_the_baseline_accepts_kept_history(bug, run, tmp_path):
    run([KEEPS_HISTORY], *COMPACTION, f"--write-baseline={tmp_path}/b")
    status, report, output = run([KEEPS_HISTORY, bug], *COMPACTION, f"--baseline={tmp_path}/b")
    assert status == 1 and "wrong data" in report["kubernetes_versions"]["1.37"] and "harmless" not in output


def test_history_that_arrives_twice_at_a_compacted_revision_is_not_called_harmless(run, monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.execution.step_runner.SURPLUS_SECONDS", 60)
    status, report, _ = run([KEEPS_HISTORY, BUGS["repeated-events"].bug], *COMPACTION)
    effects = {each["name"]: each["effect"] for each in report["causes"]}
    assert "wrong data" in effects["Watch.Watch returned wrong data at a compacted revision"]
    assert status == 1 and "harmless" not in report["kubernetes_versions"]["1.37"]


def test_wrong_compaction_error_is_not_called_harmless(run):
    status, _, output = run([], *COMPACTION, texts={"etcdserver: mvcc: required revision has been compacted": "gone"})
    assert (
        status == 1 and "harmless" not in output and "Kubernetes 1.37: the API server does not get the error" in output
    )


def test_wrong_list_in_a_case_for_1_38_affects_both_versions(run):
    def miscount(response, state):
        response.count += state["request"].key.startswith(b"/registry/")

    _, report, output = run([Bug("KV.Range", response=miscount)], "--only=kubernetes/without_failure_branch")
    assert "list can return wrong" in report["kubernetes_versions"]["1.37"] and "only Kubernetes" not in output


@pytest.mark.parametrize(
    ("found", "repeated", "names"),
    [
        ("reliable_1_38", "reliable_1_38", "reliable_1_38"),
        ("reliable_1_38", "", "reliable"),
        ("reliable_1_38", "reliable_1_38 reliable", "reliable"),
        ("reliable_1_38", "unique_1_38", "reliable unique"),
        ("reliable_1_38 reliable", None, "reliable"),
        ("reliable", None, "reliable"),
    ],
)
def test_violation_names_1_38_only_if_it_recurs_and_spares_the_older_requests(found, repeated, names):
    def violations(text):
        return {name: [name] for name in text.split()}

    assert list(confirm_version(violations(found), lambda: violations(repeated))) == names.split()


@pytest.mark.all
def test_wrong_get_in_the_last_part_of_the_stress_test_affects_both_versions(run, monkeypatch):
    def invent_object(response, state):
        if not state["request"].range_end and state["request"].key.startswith(b"stress-"):
            response.kvs.add(key=state["request"].key)

    monkeypatch.setattr("pyetcd.conformance.stress.as_case.SECONDS", 0)
    status, report, output = run([Bug("KV.Range", response=invent_object)], "--only=concurrent")
    assert status == 1 and "only Kubernetes" not in output and len(set(report["kubernetes_versions"].values())) == 1


@pytest.mark.parametrize(
    ("parts", "is_accepted"),
    [
        (["", "resumable_1_38", ""], True),
        (["", "resumable_1_38", "resumable"], False),
        (["resumable", "resumable_1_38"], False),
    ],
)
@pytest.mark.parametrize(
    "entry",
    [Entry("concurrent/stress: resumable_1_38", "guarantee"), CauseEntry("", "concurrent/stress", "resumable_1_38")],
)
def test_baseline_entry_for_1_38_accepts_a_race_unless_an_older_request_has_it(entry, parts, is_accepted, monkeypatch):
    found = [(Run(1), {name: ["text"]} if name else {}) for name in parts]
    monkeypatch.setattr(phases, "_check_workload", Mock(side_effect=found))
    result = run_stress_case(Mock(), 0, kubernetes=True)
    assert list(result.violations) == ["resumable"]
    AppliedBaseline([entry], [result])
    assert bool(result.violations) != is_accepted


def test_wrong_response_in_the_middle_of_a_fill_step_fails(run):
    def lower_revision(response, state):
        if state["request"].compare[0].key.endswith(b"p1"):
            response.header.revision = response.responses[0].response_put.header.revision = 1

    status, _, output = run([Bug("KV.Txn", response=lower_revision)], "--only=kubernetes/list_pages")
    assert status == 1 and "expected an increase by 1" in output
