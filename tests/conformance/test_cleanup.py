"""The cleanup of a running server deletes only what the run created, even if the server is wrong or old."""

import grpc
import pytest
from pyetcd.conformance.case_format.parse import parse_step
from pyetcd.conformance.cli import main
from pyetcd.conformance.differential import random_requests
from pyetcd.conformance.differential.server_pair import script_case
from pyetcd.conformance.execution.step_runner import StepRunner
from pyetcd.conformance.targets.cleanup import list_keys, list_leases
from pyetcd.conformance.targets.external.created_resources import CreatedResources
from pyetcd.conformance.targets.target import RemoteTarget
from pyetcd.conformance.wire.client import connect
from pyetcd.conformance.wire.probe_endpoint import CannotTest, ServerInUse, call_rpc

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd
from tests.backup.programs import source_program
from tests.conformance.tampering_proxy import PATHS, Bug, tampering_proxy
from tests.servers import LOW_BCRYPT_COST

CASE = script_case("cleanup")


@pytest.fixture
def server():
    with Etcd() as etcd:
        yield etcd


@pytest.fixture
def other(server):
    with connect(server.endpoint) as channel:
        yield channel


def put(channel, key):
    call_rpc(channel, "KV/Put", rpc.PutRequest(key=key), rpc.PutResponse)


@pytest.mark.parametrize("fields", [["count"], ["kvs"], ["count", "kvs"]])
def test_existing_keys_survive_when_the_server_hides_them(server, other, fields):
    def hide(response, _):
        for field in fields:
            response.ClearField(field)

    put(other, b"data")
    with tampering_proxy(server.endpoint, bugs=[Bug("KV.Range", response=hide)]) as url:
        assert main(["run", f"--endpoint={url}", "--only=kv/delete_range"]) == 2
    assert list_keys(other) == [b"data"]


@pytest.mark.parametrize("line", ["Election.Campaign", "KV.Put raw 07", 'fill 0..9 KV.Put key: "/{i}"'])
def test_step_does_not_claim_keys_that_it_cannot_create(line):
    created = CreatedResources()
    created.record(parse_step(line))
    assert not any(map(created.has, [b"/service/config", b"/db", b"/10"]))


def test_range_delete_is_not_sent_when_another_client_reuses_the_key_of_an_earlier_case(server, other):
    target = RemoteTarget(server.endpoint)
    first = target.session(CASE)
    first.before_step(parse_step('KV.Put key: "a"'), "a")
    first.close()
    second = target.session(CASE)
    put(other, b"a")
    with pytest.raises(ServerInUse):
        second.before_step(parse_step('KV.DeleteRange key: "a" range_end: "z"'), "a")
    with pytest.raises(ServerInUse):
        second.close()
    assert list_keys(other) == [b"a"]


def test_cleanup_keeps_the_lease_of_another_client_even_if_its_ttl_is_the_same(server, other):
    session = RemoteTarget(server.endpoint).session(CASE)
    runner = StepRunner(session, recording=True)
    runner.step(parse_step("Lease.LeaseGrant TTL: 900"))
    runner.close()
    lease = call_rpc(other, "Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=900), rpc.LeaseGrantResponse).ID
    session.close()
    assert list_leases(other) == [lease]


@pytest.mark.all
@pytest.mark.parametrize("name", ["etcd-3.4", "etcd-3.5", "etcd-3.6"])
def test_old_etcd_keeps_running_and_ends_with_authentication_disabled(name, capsys):
    cases = "auth/permissions_txn", "kv/range_sort", "txn/validation", "auth/undecodable"
    with EtcdProcess([str(source_program(name))], flags=[LOW_BCRYPT_COST]) as etcd, connect(etcd.endpoint) as channel:
        main(["run", f"--endpoint={etcd.url}", "--any-release", *(f"--only={each}" for each in cases)])
        output = capsys.readouterr().err
        assert "auth disable" in output and "are unchanged, and the store is empty" in output
        put(channel, b"anonymous")


def test_range_delete_is_not_sent_when_the_check_for_other_keys_fails(server, other):
    failure = []
    with tampering_proxy(server.endpoint, bugs=[Bug("KV.Range", response=lambda *_: failure or None)]) as url:
        session = RemoteTarget(url.removeprefix("http://")).session(CASE)
        put(other, b"data")
        failure.append(grpc.StatusCode.INTERNAL)
        with pytest.raises(CannotTest, match="a planted failure"):
            session.before_step(parse_step('KV.DeleteRange key: "a" range_end: "z"'), "a")


@pytest.mark.parametrize("name", ["Authenticate", "AuthDisable"])
def test_authentication_stays_disabled_when_the_server_could_not_disable_it_again(server, other, name, monkeypatch):
    monkeypatch.delitem(PATHS, f"/etcdserverpb.Auth/{name}")
    with tampering_proxy(server.endpoint) as url:
        assert main(["run", f"--endpoint={url}", "--only=auth/permissions_txn"]) != 0
    put(other, b"anonymous")


OPEN_DELETE = 'request_delete_range { key: "c" range_end: "\\x00" }'


@pytest.mark.parametrize(
    "later",
    [
        'request_put { key: "c" ignore_value: true }',
        'request_txn { failure { request_put { key: "k" ignore_lease: true } } }',
    ],
)
def test_transaction_that_keeps_etcd_from_restarting_is_not_sent_to_a_running_server(server, later):
    session = RemoteTarget(server.endpoint).session(CASE)
    session.before_step(parse_step(f"KV.Txn success {{ {later} }} success {{ {OPEN_DELETE} }}"), "a")
    with pytest.raises(CannotTest, match="can crash"):
        session.before_step(parse_step(f"KV.Txn success {{ {OPEN_DELETE} }} success {{ {later} }}"), "a")


def test_random_transaction_is_drawn_again_when_it_puts_a_key_after_an_open_ended_delete(monkeypatch):
    put = 'success { request_put { key: "k" } }'
    draws = iter([f"success {{ {OPEN_DELETE} }} {put}", put])
    monkeypatch.setattr(random_requests, "_txn", lambda *_: next(draws))
    assert random_requests.txn_request(None) == put
