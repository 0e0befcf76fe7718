"""A failed transaction needs a false comparison, and each successful write needs its own revision."""

from contextlib import closing

import grpc
import pytest
from pyetcd.conformance.stress.history import CONFLICT, NEVER, ObservedEvent, Operation, Pair
from pyetcd.conformance.stress.kubernetes_workload import KubernetesClient
from pyetcd.conformance.stress.races import Races, WrongRaceResult
from pyetcd.conformance.stress.recorded_run import Run, write_marker
from pyetcd.conformance.stress.stalled_reader import StalledReader
from pyetcd.conformance.stress.violations import store_violations
from pyetcd.conformance.stress.watch_checker import find_missing_write
from pyetcd.conformance.stress.workload import FailoverClient, WorkloadConfig, log_reader, read_log
from pyetcd.conformance.targets.external.created_resources import CreatedResources

from pyetcd.testing import Etcd
from tests.conformance.tampering_proxy import Bug, tampering_proxy

FIRST, SECOND = Pair(b"a", 2, 2, 1), Pair(b"b", 2, 3, 2)
LOG = {
    2: (ObservedEvent(2, b"k", False, FIRST, None),),
    3: (ObservedEvent(3, b"k", False, SECOND, FIRST),),
    4: (ObservedEvent(4, b"k", True, None, SECOND),),
}
WRITES = [Operation(0, 10, 12, "cas", b"k", b"a", 0, (2, True)), Operation(0, 20, 22, "cas", b"k", b"b", 2, (3, True))]


def deletion(expected=3):
    return Operation(0, 30, 32, "delete", b"k", expected=expected, result=(4, True), is_conditional=True)


def violations(*operations):
    return list(store_violations(Run(1, [*WRITES, *operations], log=LOG, last=4, kubernetes=True)))


@pytest.mark.parametrize(
    ("start", "end", "expected", "read", "is_valid"),
    [
        (1, 9, 0, (), False),
        (1, 11, 0, (), True),
        (31, 40, 0, (), True),
        (33, 40, 0, (), False),
        (13, 19, 2, (SECOND,), False),
        (13, 21, 2, (SECOND,), True),
        (13, 21, 2, (FIRST,), False),
        (23, 29, 2, (None,), False),
        (23, 31, 2, (None,), True),
    ],
)
def test_conflict_is_valid_only_if_a_state_during_the_call_explains_it(start, end, expected, read, is_valid):
    conflict = Operation(1, start, end, CONFLICT, b"k", expected=expected, result=(0, *read))
    assert violations(deletion(), conflict) == ([] if is_valid else ["linearizable"])


@pytest.mark.parametrize("deletions", [[deletion(), deletion()], [deletion(expected=2)]], ids=["twice", "outdated"])
def test_deletion_that_should_have_failed_is_a_violation(deletions):
    assert violations(*deletions) == ["linearizable"]


@pytest.fixture
def always_conflicts():
    bug = Bug("KV.Txn", lambda request: setattr(request.compare[0], "mod_revision", 2**62))
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[bug]) as url:
        yield [url.removeprefix("http://")]


def test_failed_creation_of_a_missing_key_enters_the_history(always_conflicts):
    with closing(KubernetesClient(0, FailoverClient(always_conflicts), WorkloadConfig(kubernetes=True))) as client:
        client.call("cas", b"k")
    (message,) = store_violations(Run(1, client.history, last=1, kubernetes=True))["linearizable"]
    assert "did not exist during the whole call" in message


def test_conflict_while_filling_the_backlog_is_a_violation(always_conflicts):
    load = WorkloadConfig()
    with closing(StalledReader(FailoverClient(always_conflicts), load, 2)) as reader, pytest.raises(WrongRaceResult):
        reader.fill_backlog(FailoverClient(always_conflicts), {}, 0, log_reader())


def test_wrong_conflict_of_a_new_request_does_not_hide_that_of_an_older_one():
    new = Operation(1, 13, 14, "cas", b"k", expected=2, result=(2, False), is_new=True)
    older = Operation(1, 33, 40, CONFLICT, b"k", result=(0,))
    assert violations(deletion(), new) == ["linearizable_1_38"]
    assert violations(deletion(), new, older) == ["linearizable_1_38", "linearizable"]


def test_races_leave_no_unnamed_lease_for_the_cleanup_and_require_an_event_for_each_write():
    load, created = WorkloadConfig(clients=2), CreatedResources()
    with Etcd() as etcd, closing(Races([etcd.endpoint], None, load, created)) as races:
        races.run_round()
        log = read_log(FailoverClient([etcd.endpoint]), load, 2, write_marker(FailoverClient([etcd.endpoint]), load))
    assert not (races.rare_failures or races.rare_errors)
    assert not +created.unnamed_leases and not find_missing_write(log, races.writes)
    del log[4]
    assert "delete of 'stress/race0' at revision 4" in find_missing_write(log, races.writes)


def test_wrong_grant_does_not_let_the_cleanup_claim_other_leases_with_its_ttl():
    bug, created = Bug("Lease.LeaseGrant", response=lambda response, _: setattr(response, "TTL", 1)), CreatedResources()
    assert "simultaneous grants" in run_kubernetes_races(bug, created).rare_failures[0]
    assert len(created.leases) == 2 and not +created.unnamed_leases


def test_kubernetes_races_pass_on_a_server_without_lease_grant():
    bug = Bug("Lease.LeaseGrant", response=lambda *_: [grpc.StatusCode.UNIMPLEMENTED])
    races = run_kubernetes_races(bug, created := CreatedResources())
    assert not (+created.unnamed_leases or races.rare_failures or races.rare_errors)


def test_kubernetes_races_grant_only_leases_that_expire_within_minutes():
    ttls = []
    run_kubernetes_races(Bug("Lease.LeaseGrant", lambda request: ttls.append(request.TTL)), CreatedResources())
    assert max(ttls) < 180


def run_kubernetes_races(bug, created):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[bug]) as url:
        load = WorkloadConfig(clients=2, kubernetes=True)
        with closing(Races([url.removeprefix("http://")], None, load, created)) as races:
            races.run_round()
    return races


@pytest.mark.parametrize(("expected", "found"), [(2, []), (1, ["linearizable_1_38"])])
def test_new_request_that_is_applied_despite_an_error_needs_a_true_comparison(expected, found):
    unanswered = Operation(0, 20, NEVER, "cas", b"k", b"b", expected, is_new=True)
    run = Run(1, [WRITES[0], unanswered, deletion()], log=LOG, last=4, kubernetes=True)
    assert list(store_violations(run)) == found
