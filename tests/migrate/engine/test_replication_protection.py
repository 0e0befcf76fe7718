"""The engine protects the data of other clients, respects the destination's limits, and spares the origin."""

import json
from base64 import b64decode
from contextlib import ExitStack, closing
from unittest.mock import Mock

import grpc
import pytest
from pyetcd.migrate.engine.handover import review_switch
from pyetcd.migrate.engine.operations import nest, put
from pyetcd.migrate.engine.target_writer import TooLarge
from pyetcd.migrate.source import lag

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN, ClusterClient
from pyetcd.remote_cluster.compaction import compact
from tests.migrate.delay_proxy import delayed
from tests.migrate.engine.test_engine import LIMIT, QUICK, campaign, contents, pair  # noqa: F401
from tests.migrate.migration_process import upstream_server
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

# ruff: noqa: F811
pytestmark = pytest.mark.all


def saved(pair):
    replaced = pair.destination.ownership.replaced
    lines = list(map(json.loads, replaced.path.read_text().splitlines()))
    assert replaced.count == len(lines)
    return [(b64decode(each["key"]), b64decode(each["value"])) for each in lines]


@pytest.mark.parametrize("threshold", [1, 1000])
def test_overwrite_applies_only_at_the_start_whatever_the_size_thresholds_are(pair, monkeypatch, threshold):
    monkeypatch.setattr("pyetcd.migrate.engine.destination.MAX_SUSPECTS", threshold)
    monkeypatch.setattr("pyetcd.migrate.engine.ownership.MAX_FOREIGN_KEYS", threshold)
    pair.here.txn(dict.fromkeys((b"a", b"b", b"c"), b"1"), [])
    pair.there.put(b"old", b"0")
    pair.begin(exact=False, overwrites=True, has_own_clients=True)
    assert saved(pair) == [(b"old", b"0")]
    pair.there.txn({b"a": b"2", b"new": b"2"}, [b"b", b"c"])
    pair.catch_up()
    assert contents(pair.there) == {b"a": (b"2", 0), b"new": (b"2", 0)}
    pair.engine.save()
    pair.restart()
    pair.assert_equal_above_the_floor()
    assert sorted(saved(pair)) == [(b"a", b"2"), (b"new", b"2"), (b"old", b"0")]


@pytest.mark.parametrize("count", [2, 127])
@pytest.mark.parametrize("exact", [False, True])
def test_unnoticed_foreign_value_is_saved_before_a_replicated_write_replaces_it(pair, exact, count):
    pair.here.put(b"first", b"")
    pair.begin(exact=exact, has_own_clients=True)
    pair.there.put(b"k", b"foreign")
    pair.here.txn({**{b"%d" % n: b"" for n in range(count - 1)}, b"k": b"source"}, [])
    pair.destination.ownership.replaced.path.mkdir()
    assert until(lambda: pair.origin.changes(2))
    with pytest.raises(OSError, match="replaced"):
        pair.destination.apply(pair.origin.changes(2))
        pair.catch_up()
    assert contents(pair.there)[b"k"] == (b"foreign", 0)
    pair.destination.ownership.replaced.path.rmdir()
    pair.catch_up()
    pair.assert_equal_above_the_floor()
    assert saved(pair) == [(b"k", b"foreign")]


def test_restart_after_a_kill_neither_compares_all_keys_nor_repeats_writes_nor_forgets_locks(pair):
    campaign(pair.here, 0xB, 0xA)
    for key in (b"/rw/read/1", b"/rw/write/2", b"/queue/1", b"/queue/2", b"/alone/1"):
        pair.here.put(key, b"", 0xA)
    pair.begin(exact=False)
    pair.engine.save()
    for value in (b"1", b"2"):
        pair.here.put(b"k", value)
    pair.catch_up()
    pair.here.put(b"while it was down", b"")
    pair.restart()
    pair.assert_equal_above_the_floor()
    assert not pair.destination.progress.cumulative
    assert [kv.version for kv in pair.there.get_all().kvs if kv.key == b"k"] == [2]
    review = review_switch(pair.destination, may_compact=True)
    assert "jobs/a, jobs/b" in review.risks[0] and "possible locks: /queue/, /rw/." in review.warnings[-1]


def test_oversized_value_blocks_replication_only_until_it_is_deleted(pair):
    pair.here.put(b"first", b"")
    pair.begin(exact=False)
    pair.here.put(b"large", bytes(2 * LIMIT))
    with pytest.raises(TooLarge, match="delete the key"):
        pair.catch_up()
    pair.here.delete(b"large")
    pair.catch_up()
    pair.assert_equal_above_the_floor()


def test_nested_puts_stop_at_the_quota_of_a_release_that_does_not_count_them(tmp_path):
    program = [str(require_tool("etcd-3.5.16"))]
    request = rpc.TxnRequest(success=nest([put(b"%d" % n, bytes(500)) for n in range(1000)]))
    with upstream_server(tmp_path, *QUICK, "--quota-backend-bytes=200000", program=program) as server:
        client = Client(server.endpoint)
        client.call(TXN, request, rpc.TxnResponse)
        client.call("/etcdserverpb.Maintenance/Hash", rpc.HashRequest(), rpc.HashResponse)  # This updates the size.
        with pytest.raises(grpc.RpcError, match="database space exceeded"):
            client.call(TXN, request, rpc.TxnResponse)


def test_client_repeats_only_the_requests_that_an_overloaded_member_has_rejected():
    busy = CallEnded(grpc.StatusCode.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
    start = Mock(side_effect=[Mock(exception=lambda e=each: e, result=lambda: b"ok") for each in (None, busy, None)])
    with closing(ClusterClient(["127.0.0.1:1"])) as client:
        client._send, client.request_starter = Mock(side_effect=[busy, b"ok"]), lambda *_: start
        assert client.call(TXN, None, bytes) == b"ok"
        assert client.call_many(TXN, "ab", bytes) == [b"ok", b"ok"]
    assert [each.args[0] for each in start.call_args_list] == list("abb")


@pytest.mark.parametrize(("applied", "trend"), [(50, "growing"), (100, "steady"), (150, "shrinking"), (200, None)])
def test_trend_compares_the_lag_with_that_of_the_last_seconds(monkeypatch, applied, trend):
    now = 0
    monkeypatch.setattr(lag, "time", Mock(monotonic=lambda: now))
    tracker = lag.LagTracker(1)
    for second in range(1, 11):
        tracker.record_source_revision(1000 + 100 * second)
        now = second
        tracker.record_applied(applied * second)
    assert tracker.trend == trend


def test_lockstep_survives_jitter_and_the_loss_of_the_destinations_leader(pair, tmp_path):
    members = three_member_cluster(require_tool("etcd"), tmp_path, election_ms=1000)
    with ExitStack() as stack:
        for each in members:
            each.launch()
            stack.callback(each.kill)
        fronts = [stack.enter_context(delayed(each.endpoint, 2, jitter_milliseconds=6)) for each in members]
        assert until(lambda: all(each.is_ready() for each in members))
        pair.target = stack.enter_context(closing(ClusterClient(fronts)))
        pair.target.switch_to_leader()
        leader = members.pop(fronts.index(pair.target.endpoint))
        pair.there = Client(members[0].endpoint)
        pair.begin(exact=True)
        for n in range(100):
            pair.here.put(b"hot", b"%d" % n)
            pair.here.put(b"k%d" % n, b"", pair.here.grant(3600) if n % 10 == 0 else 0)
            pair.here.delete(b"k%d" % (n - n % 3))
        record = pair.destination.ownership.record_own
        pair.destination.ownership.record_own = lambda at, keys: (at == 100 and leader.kill(), record(at, keys))
        pair.engine.start()
        stack.callback(pair.engine.stop)
        assert until(lambda: pair.engine.position == pair.here.revision())
        pair.assert_identical()


@pytest.mark.parametrize("value", [b"on", b""], ids=["an earlier value", "an empty value after a deletion"])
@pytest.mark.parametrize("exact", [False, True])
def test_foreign_put_that_resembles_a_recently_replicated_write_is_kept(pair, exact, value):
    pair.here.put(b"first", b"")
    pair.begin(exact=exact, has_own_clients=True)
    pair.here.put(b"flag", b"on")
    pair.catch_up()
    pair.here.delete(b"flag")
    pair.catch_up()
    pair.there.put(b"flag", value)
    pair.catch_up()
    assert contents(pair.there).get(b"flag") == (value, 0)
    assert pair.destination.ownership.foreign_keys == {b"flag"}


def test_foreign_key_stays_when_the_origin_grants_its_lease_again_with_another_ttl(pair):
    pair.here.put(b"k", b"1", pair.here.grant(3600, 7))
    pair.begin(exact=False, has_own_clients=True)
    pair.there.put(b"foreign", b"2", 7)
    pair.here.revoke(7)
    pair.here.put(b"k", b"3", pair.here.grant(7200, 7))
    pair.catch_up()
    pair.destination.leases.sync()
    pair.catch_up()
    assert b"foreign" in contents(pair.there)


@pytest.mark.parametrize("threshold", [1, 1000])
def test_restart_replicates_a_compacted_deletion_whatever_the_number_of_foreign_keys_is(pair, monkeypatch, threshold):
    monkeypatch.setattr("pyetcd.migrate.engine.ownership.MAX_FOREIGN_KEYS", threshold)
    pair.here.txn({b"deleted": b"1", b"changed": b"1"}, [])
    pair.begin(exact=False, has_own_clients=True)
    pair.there.txn(dict.fromkeys((b"a", b"b", b"c"), b"2"), [])
    pair.catch_up()
    pair.engine.save()
    pair.there.put(b"d", b"2")
    pair.catch_up()
    pair.destination.recover_from_compaction()  # The origin's backlog survives the restart of this test.
    pair.engine.save()
    pair.here.delete(b"deleted")
    pair.here.put(b"changed", b"3")
    compact(pair.source, pair.here.revision())
    pair.restart()
    assert list(contents(pair.there)) == [b"a", b"b", b"c", b"changed", b"d"]
    assert not pair.destination.ownership.replaced.count
