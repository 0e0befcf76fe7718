"""No command passes a server whose requests fail, and none reports a guarantee that it did not exercise."""

import json
import subprocess
import threading
from collections import Counter
from contextlib import ExitStack, closing
from unittest.mock import Mock

import grpc
import pytest
from pyetcd.conformance.cli import main
from pyetcd.conformance.fault_injection.workload import Workload, unexcused
from pyetcd.conformance.stress.history import ObservedEvent, Operation, Pair, WatchHistory
from pyetcd.conformance.stress.races import Races, WrongRaceResult
from pyetcd.conformance.stress.recorded_run import Run
from pyetcd.conformance.stress.violations import exercised_guarantees
from pyetcd.conformance.stress.workload import FailoverClient, Watcher, WorkloadConfig
from pyetcd.conformance.targets.external.created_resources import CreatedResources

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.pb.rpc_pb2 import RangeResponse
from pyetcd.testing import Etcd
from tests.compat.replay.replaying import differing_fields, planted, replay
from tests.conformance.planted.bugs import BUGS
from tests.conformance.planted.checkers import record
from tests.conformance.tampering_proxy import Bug, tampering_proxy
from tests.upstream_tools import require_tool

FAILING_LISTS = BUGS["failing-lists"].bug


@pytest.fixture
def server_with():
    with ExitStack() as stack:
        yield lambda *bugs: stack.enter_context(tampering_proxy(stack.enter_context(Etcd()).endpoint, bugs=bugs))


@pytest.mark.all
@pytest.mark.parametrize(
    ("command", "status"),
    [
        ("run --only=kubernetes/list_pages", 1),
        ("run --only=concurrent", 1),
        ("stress --seconds=0.2 --clients=2", 1),
        ("duel --only=kv --steps=60 --shrink=0 --reference={correct}", 1),
        ("duel --only=kv --steps=60 --reference={broken}", 2),
    ],
)
def test_command_fails_and_shows_the_error_when_lists_fail(command, status, server_with, capsys, monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.stress.as_case.SECONDS", 0.2)
    words = command.format(correct=server_with(), broken=server_with(FAILING_LISTS)).split()
    assert main([*words, f"--endpoint={server_with(FAILING_LISTS)}"]) == status
    assert "a planted failure" in capsys.readouterr().err


@pytest.mark.all
def test_hunt_without_faults_fails_when_lists_fail_and_does_not_claim_durability():
    require_tool("etcd")
    options = ["--only=none", "--seconds=0.1", "--load=never", "--kubernetes", "--repro-attempts=0", "--json=-"]
    done = subprocess.run([*PYETCD, "conformance", "hunt", planted("failing-lists"), *options], capture_output=True)
    assert done.returncode == 1 and b"a planted failure" in done.stderr, done.stderr
    states = json.loads(done.stdout)["guarantees"]
    assert (states["error_free"], states["durable"]) == ("violated", "not checked")


@pytest.mark.all
def test_replay_fails_when_lists_fail(tmp_path):
    status, report = replay(record(tmp_path), planted("failing-lists"))
    assert status == 1 and "KV.Range status" in differing_fields(report)


def test_run_without_writes_exercises_no_watch_guarantee():
    run = Run(1, [Operation(0, 0, 1, "get", result=(1, None))])
    assert exercised_guarantees(run) == {"linearizable", "error_free"}


@pytest.mark.parametrize(
    ("rpc", "field", "race"), [("KV.Txn", "compare", "creates"), ("Lease.LeaseGrant", "ID", "grants")]
)
def test_race_with_several_winners_is_a_violation(rpc, field, race, server_with):
    address = server_with(Bug(rpc, lambda request: request.ClearField(field))).removeprefix("http://")
    with (
        closing(Races([address], None, WorkloadConfig(clients=2), CreatedResources())) as races,
        pytest.raises(WrongRaceResult, match=f"2 of 2 simultaneous {race}"),
    ):
        races.run_round()


@pytest.mark.all
def test_server_without_delete_range_fails_if_the_baseline_or_an_option_requires_the_full_profile(
    server_with, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "old").write_text('{"where": "kv/compact: KV.Compact #1", "field": "status"}')
    run = "run", "--only=kv/delete_range", "--only=kubernetes/create"
    assert main([*run, f"--endpoint={server_with()}", "--write-baseline=new"]) == 0
    missing = Bug("KV.DeleteRange", lambda each: setattr(each, "key", b"~"), lambda *_: [grpc.StatusCode.UNIMPLEMENTED])
    options = "--jobs=1", "--full", "--baseline=new", "--baseline=old"
    assert [main([*run, f"--endpoint={server_with(missing)}", each]) for each in options] == [0, 1, 1, 1]


def test_baseline_without_a_profile_does_not_accept_an_unlisted_difference(server_with, tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.generated.runner.SHRINK_SECONDS", 0)
    (tmp_path / "old").write_text('{"where": "kv/compact: KV.Compact #1", "field": "status"}')
    options = "--only=generated/kubernetes_upsert_1", f"--baseline={tmp_path}/old"
    assert main(["run", f"--endpoint={server_with(FAILING_LISTS)}", *options]) == 1


def test_stress_fails_when_a_response_cannot_be_decoded(capsys):
    def truncate_list(body):
        pairs = RangeResponse.FromString(body).kvs
        return body[:-1] if len(pairs) > 1 and pairs[-1].value else body

    with Etcd() as etcd, tampering_proxy(etcd.endpoint, {"KV.Range": truncate_list}) as url:
        assert main(["stress", f"--endpoint={url}", "--seconds=0.1", "--clients=1", "--keys=1000"]) == 1
    assert "not a valid protobuf message" in capsys.readouterr().err


def test_stress_fails_when_the_count_of_a_page_contradicts_its_revision(server_with, capsys):
    def miscount(response, state):
        response.count += bool(state["request"].limit and state["request"].range_end)

    url = server_with(Bug("KV.Range", response=miscount))
    assert main(["stress", f"--endpoint={url}", "--seconds=0.1", "--clients=1"]) == 1
    assert "list of a page" in capsys.readouterr().err


@pytest.mark.parametrize(("answered", "count"), [({"put": 500}, 1), ({"put": 500, "list": 1}, 0), ({"put": 1}, 0)])
def test_hunt_does_not_excuse_a_transient_error_of_a_request_that_never_succeeds(answered, count):
    assert len(unexcused(["list failed with Unavailable"], Counter(answered))) == count


@pytest.mark.parametrize("rpc", ["Lease.LeaseGrant", "Watch.Watch"])
def test_duel_cannot_test_when_leases_or_watches_fail_on_both_servers(rpc, server_with, capsys):
    urls = [server_with(Bug(rpc, response=lambda *_: [grpc.StatusCode.INTERNAL])) for _ in range(2)]
    group = rpc.partition(".")[0].lower()
    assert main(["duel", f"--only={group}", "--steps=30", f"--reference={urls[0]}", f"--endpoint={urls[1]}"]) == 2
    assert "a planted failure" in capsys.readouterr().err


def test_run_cannot_test_a_server_whose_status_cannot_be_decoded(capsys):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, {"Maintenance.Status": lambda body: body[:-1]}) as url:
        assert main(["run", f"--endpoint={url}", "--only=kv/compact"]) == 2
    assert "not a valid protobuf message" in capsys.readouterr().err


def test_watcher_records_an_error_when_a_response_cannot_be_decoded():
    watch = WatchHistory("truncated", b"a", b"", 1, prev_kv=False)
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, {"Watch.Watch": lambda body: body[:-1]}) as url:
        connection = FailoverClient([url.removeprefix("http://")])
        watcher = Watcher(watch, connection, 1, reconnects=False)
        connection.next_endpoint = watcher.cancel
        watcher.run(threading.Event(), [0])
    assert watch.errors == ["watch failed with Internal the response is not a valid protobuf message"]


def test_linearizability_is_not_checked_when_the_history_contradicts_itself():
    run = Run(1, [Operation(0, 0, 1, "get", result=(2, None))])
    run.log = {2: (ObservedEvent(2, b"a", False, Pair(b"v", 2, 2, version=7), None),)}
    assert "linearizable" not in exercised_guarantees(run)


@pytest.mark.parametrize(
    ("codes", "count"), [(["INTERNAL"], 1), (["INTERNAL", "OK"], 0), (["NOT_FOUND"], 0), (["UNIMPLEMENTED"], 0)]
)
def test_hunt_reports_a_lease_request_that_only_ever_fails_before_a_fault(codes, count):
    workload = Workload(Mock(nodes=[Mock(endpoint="127.0.0.1:1")], wait_for=lambda _: 1), WorkloadConfig(clients=0))
    with closing(workload):
        for code in codes:
            error = grpc.RpcError()
            error.code, error.details = Mock(return_value=grpc.StatusCode[code]), lambda: "a planted failure"
            workload.leases.client.revoke(Mock(call=Mock(side_effect=None if code == "OK" else error)), 1)
        assert len(workload.unexpected_errors()) == count
