"""A replay's verdict names what the replay could not check."""

from contextlib import closing
from http.client import HTTPConnection

import pytest
from pyetcd.compat.replay.plan.planner import Plan
from pyetcd.compat.replay.reports import ReplayReport
from pyetcd.compat.replay.verdict_counts import Results
from pyetcd.compat.traffic_analysis.open_recording import scratch_database

from pyetcd.traffic_recording.records import Origin
from tests.compat.record.recording_proxy import RecordingProxy
from tests.compat.replay.recorded import FIRST, Planned, call, delete, failure, put
from tests.compat.replay.replaying import RawClient, replay
from tests.servers import LOW_BCRYPT_COST, Server
from tests.upstream_tools import require_tool


def test_verdict_names_discovery_unless_every_client_listed_the_members():
    report = ReplayReport("etcd", "3.7.1", "3.7.1", Results())
    report.results.count(Origin("", "10.0.0.1:1"), "Cluster.MemberList", [])
    assert report.verdict() == "No differences."
    report.results.count(Origin("", "10.0.0.2:1"), "KV.Put", [])
    assert report.verdict().startswith("No differences. Not checked: member discovery")


def test_recorded_lock_explains_one_put_of_its_key_and_a_failed_wait_also_its_deletion():
    calls = [
        call("Lock.Lock", 1, 2, FIRST, {"name": b"l"}, key=b"l/a"),
        failure("Election.Campaign", 3, 4, (1, "context canceled"), {"name": b"e", "lease": 11}),
    ]
    with closing(scratch_database()) as database:
        index = Plan(Planned(calls, []), database, FIRST, 0, Results()).index
        assert all(index.claim_lock_write([each]) for each in (put(b"l/a", 1), put(b"e/b", 2), delete(b"e/b", 3)))
        assert not any(index.claim_lock_write([each]) for each in (put(b"l/a", 4), delete(b"l/a", 5), put(b"l/b", 6)))


@pytest.mark.all
def test_verdict_counts_a_direct_lock_but_no_recorded_lock_and_names_no_inapplicable_change(tmp_path):
    with (
        Server([str(require_tool("etcd-3.5.16"))], tmp_path / "source") as source,
        RecordingProxy(tmp_path, [source.endpoint]) as proxy,
        closing(RawClient(proxy.endpoint)) as client,
        closing(RawClient(source.endpoint)) as direct,
    ):
        client("Lease.LeaseGrant", ID=26, TTL=3600)
        for _ in range(2):
            client("Lock.Unlock", key=client("Lock.Lock", name=b"l", lease=26).key)
        direct("Lock.Lock", name=b"l", lease=26)
        client("Election.Campaign", name=b"e", lease=26)
        assert proxy.stop() == 0
    status, report = replay(proxy.directory)
    assert (status, report["rebuilt_revisions"]) == (0, 4) and " 1 write without" in report["verdict"]
    assert "JSON" not in report["verdict"] and "can break" not in str(report["notes"])


@pytest.mark.all
def test_verdict_names_the_json_format_and_only_the_crossed_changes(tmp_path):
    with (
        Server([str(require_tool("etcd-3.5.16"))], tmp_path / "source", [LOW_BCRYPT_COST]) as source,
        closing(RawClient(source.endpoint)) as direct,
    ):
        direct("Auth.UserAdd", name="root", password="secret")
        direct("Auth.UserGrantRole", user="root", role="root")
        direct("Auth.AuthEnable")
        with RecordingProxy(tmp_path, [source.endpoint], ["--user=root:secret"]) as proxy:
            with closing(HTTPConnection(proxy.endpoint, timeout=60)) as connection:
                connection.request("POST", "/v3/kv/put", "{}")
                connection.getresponse().read()
            assert proxy.stop() == 0
    for name, is_upgrade in (("etcd-3.5.16", False), ("etcd-3.6", True)):
        status, report = replay(proxy.directory, f"--server={require_tool(name)}")
        assert status == 0 and "JSON format" in report["verdict"]
        assert {each in report["verdict"] for each in ("JSON gateway errors", "tokens for discovery")} == {is_upgrade}
        assert ("MemberList" in str(report["notes"])) == is_upgrade
