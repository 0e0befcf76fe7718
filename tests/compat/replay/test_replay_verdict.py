"""A replay exits with status 0 only if it checked the applications and found no new difference."""

import threading
from contextlib import closing

import pytest
from pyetcd.compat.replay.command import _check_coverage
from pyetcd.compat.replay.comparison import OK, clear_new_fields
from pyetcd.compat.replay.plan.planner import Plan
from pyetcd.compat.replay.server_under_test.calls import ReplayConnection
from pyetcd.compat.replay.verdict_counts import Results
from pyetcd.compat.traffic_analysis.open_recording import scratch_database

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import Origin, UnaryCall, Undecoded
from tests.backup.programs import source_program
from tests.compat.record.recording_proxy import RecordingProxy
from tests.compat.replay.recorded import FIRST, Planned, call, poll
from tests.compat.replay.replaying import RawClient, differing_fields, planted, replay
from tests.conformance.planted.checkers import record
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server


def http(path, code=0, error=""):
    return UnaryCall(2, 1, Origin(path, "10.0.0.1:1", protocol="http"), b"", b"", code, error)


@pytest.mark.parametrize(
    ("recorded", "was_bypassed", "status"),
    [
        (http("/health"), False, 0),
        (http("/health"), True, 2),
        (http("/v2/keys/a"), False, 1),
        (http("/v2/keys/a", 2, "HTTP status 404"), False, 0),
        (Undecoded(1, "10.0.0.1:1", "a WebSocket"), False, 2),
    ],
)
def test_v2_and_undecoded_and_bypassed_traffic_give_a_nonzero_status(recorded, was_bypassed, status):
    results = Results()
    results.has_unchecked_puts = was_bypassed
    with closing(scratch_database()) as database:
        _check_coverage(results, Plan(Planned([recorded], []), database, FIRST, 0, results).index)
    assert results.exit_status() == status


def test_permissions_stay_certain_if_a_poll_reports_a_recorded_auth_change_late():
    polls = [poll(0, auth_revision=1), poll(5, auth_revision=1), poll(6, auth_revision=2)]
    assert Planned([call("Auth.RoleAdd", 1, 2, 10), call("KV.Range", 7, 8, 10)], polls).uncertain == []


@pytest.mark.parametrize(("version", "recorded", "kept"), [("3.5.9", 0, 0), ("3.5.9", 1, 5), ("3.6.0", 0, 5)])
def test_field_is_ignored_only_if_the_recorded_version_lacked_it(version, recorded, kept):
    actual = rpc.StatusResponse(dbSizeQuota=5)
    clear_new_fields("Maintenance.Status", rpc.StatusResponse(dbSizeQuota=recorded), actual, version)
    assert actual.dbSizeQuota == kept


def test_client_serves_a_thousand_watch_streams_without_threads(tmp_path):
    with Server(UPSTREAM_ETCD, tmp_path) as etcd, closing(ReplayConnection(etcd.endpoint)) as connection:
        threads = threading.active_count()
        watches = [connection.start("/etcdserverpb.Watch/Watch", "") for _ in range(1000)]
        for each in watches:
            each.send(rpc.WatchRequest(create_request={"key": b"k"}).SerializeToString())
        assert all(each.next(60) for each in watches)
        for key, size in ((b"large", 1 << 20), (b"k", 1)):
            put = connection.start("/etcdserverpb.KV/Put", "")
            put.send(rpc.PutRequest(key=key, value=bytes(size)).SerializeToString(), is_last=True)
            assert put.next(60) and put.next(60) is None and put.status == OK
        assert all(rpc.WatchResponse.FromString(each.next(60)).events for each in watches)
        assert threading.active_count() < threads + 10


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    return record(tmp_path_factory.mktemp("planted"))


@pytest.mark.all
@pytest.mark.parametrize(
    ("bug", "expected"),
    [
        ("canceled-watchers", "Watch.Watch canceled"),
        ("failed-watch-streams", "Watch.Watch status"),
        ("long-minimum-ttl", "Lease.LeaseGrant TTL"),
        ("no-remaining-ttl", "Lease.LeaseTimeToLive TTL"),
        ("stray-events", "Watch.Watch watch_id"),
        ("rejected-watch-token", "Watch.Watch cancel_reason"),
    ],
)
def test_replay_reports_a_planted_bug(recording, bug, expected):
    status, report = replay(recording, planted(bug))
    assert status == 1 and expected in differing_fields(report)


@pytest.mark.all
def test_replay_with_a_baseline_fails_only_for_a_new_difference_and_reports_a_fixed_one(recording, tmp_path):
    path = tmp_path / "baseline"
    assert replay(recording, planted("no-lease-id"), f"--write-baseline={path}")[0] == 1
    assert replay(recording, planted("no-lease-id"), f"--baseline={path}")[0] == 0
    path.write_text(path.read_text() + '{"where": "Maintenance.HashKV", "field": "hash"}\n')
    status, report = replay(recording, planted("no-watch-filters"), f"--baseline={path}")
    assert (status, [each["field"] for each in report["fixed"]]) == (1, ["ID", "hash"])


@pytest.mark.all
def test_compaction_after_an_event_for_many_watchers_of_one_stream_is_not_a_difference(tmp_path):
    with (
        Server(UPSTREAM_ETCD, tmp_path / "source") as source,
        RecordingProxy(tmp_path, [source.endpoint]) as proxy,
        closing(RawClient(proxy.endpoint)) as client,
    ):
        stream = client.watch()
        watchers = [stream.create(key=b"k") for _ in range(1000)]
        client("KV.Put", key=b"k")
        assert all(stream.receive().events for _ in watchers)
        revisions = [client("KV.Put", key=b"other").header.revision for _ in range(3)]
        proxy.wait_until_recorded(revisions[-1])
        client("KV.Compact", revision=revisions[-1])
        assert proxy.stop() == 0
    assert differing_fields(replay(proxy.directory, f"--server={UPSTREAM_ETCD[0]}")[1]) == set()


@pytest.mark.all
def test_replay_reports_a_long_password_that_only_the_recorded_version_accepts(tmp_path):
    with (
        Server([str(source_program("etcd-3.4"))], tmp_path / "source", [LOW_BCRYPT_COST]) as source,
        RecordingProxy(tmp_path, [source.endpoint]) as proxy,
        closing(RawClient(proxy.endpoint)) as client,
    ):
        client("Maintenance.Status")
        client("Auth.UserAdd", name="alice", password="x" * 120)
        assert proxy.stop() == 0
    assert differing_fields(replay(proxy.directory)[1]) == {"Auth.UserAdd status"}
