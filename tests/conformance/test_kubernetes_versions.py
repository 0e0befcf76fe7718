"""The requests of Kubernetes 1.38 are tested, and named in the verdict."""

from contextlib import closing

import grpc
import pytest
from pyetcd.conformance.cli import main
from pyetcd.conformance.stress.kubernetes_workload import WatchCacheClient
from pyetcd.conformance.stress.linearizability import find_violation
from pyetcd.conformance.stress.recorded_run import write_marker
from pyetcd.conformance.stress.workload import FailoverClient, WorkloadConfig, read_log

from pyetcd.testing import Etcd
from tests.conformance.tampering_proxy import Bug, tampering_proxy


def require_failure_branch(_, state):
    request = state["request"]
    return [grpc.StatusCode.INVALID_ARGUMENT] if request.compare[0].mod_revision and not request.failure else None


def stale_conflict(response, state):
    if not (response.succeeded or state["request"].failure):
        response.header.revision = state["request"].compare[0].mod_revision


def hide_deleted_key(response, _):
    for event in response.events:
        if event.type == event.DELETE and not event.HasField("prev_kv"):
            event.kv.key = b""


def always_prev_kv(request):
    if request.HasField("create_request"):
        request.create_request.prev_kv = True


REJECTS, STALE = (Bug("KV.Txn", response=each) for each in (require_failure_branch, stale_conflict))


def run(bug, *options):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[bug]) as url:
        cases = "--only=kubernetes/update", "--only=kubernetes/without_*"
        return main(["run", "--kubernetes", f"--endpoint={url}", *cases, *options])


@pytest.mark.parametrize("bug", [REJECTS, STALE, Bug("Watch.Watch", response=hide_deleted_key)])
def test_failure_of_a_new_request_is_attributed_to_1_38(bug, capsys):
    assert run(bug) == 1
    output = capsys.readouterr().err
    assert "affects only Kubernetes 1.38." in output and "Kubernetes 1.37: no difference found" in output


def test_failure_of_all_versions_is_not_attributed_to_1_38(capsys):
    assert run(Bug("KV.Txn", response=lambda response, _: response.ClearField("succeeded"))) == 1
    assert "only Kubernetes 1.38" not in capsys.readouterr().err


def test_unrequested_prev_kv_is_accepted():
    assert run(Bug("Watch.Watch", always_prev_kv)) == 0


def test_baseline_accepts_only_its_entries_and_an_update_drops_obsolete_markers(tmp_path):
    (path := tmp_path / "baseline").write_text('{"where": "(run)", "field": "checks", "actual": "restarts"}')
    assert run(REJECTS, f"--baseline={path}") == 1
    assert run(REJECTS, f"--baseline={path}", f"--write-baseline={path}") == 1
    assert [run(each, f"--baseline={path}") for each in (REJECTS, STALE)] == [0, 1]
    assert "restarts" not in path.read_text()


@pytest.mark.all
def test_decreasing_progress_fails_the_stress_test(monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.stress.as_case.SECONDS", 0.1)
    bug = Bug("Watch.Watch", response=lambda each, _: [each, type(each)(header={"revision": 1}, watch_id=-1)])
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[bug]) as url:
        assert main(["run", "--kubernetes", f"--endpoint={url}", "--only=concurrent"]) == 1


@pytest.mark.parametrize("kind", ["cas", "delete"])
@pytest.mark.parametrize("bugs", [[], [STALE]], ids=["current", "stale"])
def test_conflict_is_linearizable_only_with_the_current_revision(kind, bugs):
    load, key = WorkloadConfig(), b"stress/0"
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=bugs) as url:
        with closing(FailoverClient([url.removeprefix("http://")])) as connection:
            loser, winner = (WatchCacheClient(number, connection, load) for number in range(2))
            for client, operation in ((loser, "cas"), (winner, "get"), (winner, "cas"), (loser, kind)):
                client.call(operation, key)
        log = read_log(FailoverClient([etcd.endpoint]), load, 2, write_marker(FailoverClient([etcd.endpoint]), load))
    assert bool(find_violation(loser.history + winner.history, log)) is bool(bugs)


def test_stress_test_attributes_rejected_writes_to_1_38(capsys, monkeypatch):
    monkeypatch.setattr(WatchCacheClient, "KINDS", {"cas": 1, "delete": 1})  # The client begins with these requests.
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[REJECTS]) as url:
        assert main(["stress", "--kubernetes", f"--endpoint={url}", "--seconds=0.1", "--clients=1", "--keys=1"]) == 1
    assert "error_free_1_38. The failure affects only Kubernetes 1.38" in capsys.readouterr().err
