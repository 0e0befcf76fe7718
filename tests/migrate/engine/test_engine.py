"""The rules of the engine. Each test runs the engine's steps itself, so no result depends on a background thread."""

from __future__ import annotations

import shlex
from contextlib import ExitStack
from unittest.mock import Mock

import pytest
from pyetcd.migrate.engine import destination as destination_module
from pyetcd.migrate.engine.backlog import Backlog
from pyetcd.migrate.engine.cluster_relation import require_distinct
from pyetcd.migrate.engine.destination import Rules
from pyetcd.migrate.engine.engine import Engine
from pyetcd.migrate.engine.handover import hand_over, review_switch
from pyetcd.migrate.engine.new_target import examine_target
from pyetcd.migrate.engine.remote_origin import RemoteOrigin
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.base.log_interface import NO_LOG
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.compaction import compact, is_revision_compacted
from pyetcd.remote_cluster.errors import WrongCluster
from pyetcd.remote_cluster.leases import lease_ids
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from tests.migrate.migration_process import upstream_server
from tests.migrate.workload import Client, until
from tests.servers import etcdctl
from tests.upstream_tools import require_tool

LIMIT = 40_000
QUICK = ("--unsafe-no-fsync", "--election-timeout=100", "--heartbeat-interval=10")


class Pair:
    """Two etcd servers. The destination accepts only small requests."""

    def __init__(self, folder, stack):
        limited = (*QUICK, f"--max-request-bytes={LIMIT}")
        servers = upstream_server(folder / "origin", *QUICK), upstream_server(folder / "destination", *limited)
        self.here, self.there = (Client(stack.enter_context(each).endpoint) for each in servers)
        self.source, self.target = (ClusterClient([each.endpoint]) for each in servers)
        stack.callback(self.source.close)
        stack.callback(self.target.close)
        self.state, self.errors = StateFile(folder / "state"), ErrorTracker(NO_LOG)
        self.origin = RemoteOrigin(self.source, b"", self.errors)
        stack.callback(self.origin.close)

    def begin(self, *, exact, **rules):
        self.state.save(**examine_target(self.origin, self.target, overwrite="overwrites" in rules, replays=exact))
        ClusterIdentity(self.target, self.state, "target", lambda _: None, str).adopt_or_verify()
        self.rules = Rules(task="test", label="the target", position_key="position", identity_key="target", **rules)
        self.restart()

    def restart(self):
        """Continue from the saved state, as a process does after a kill."""
        self.engine = Engine(self.origin, self.target, self.rules, self.state, self.errors)
        self.destination = self.engine.destination
        self.destination.leases.adopt_sent_grants()
        self.catch_up()

    def catch_up(self):
        destination = self.destination
        while True:
            destination.audit()
            destination.repair()
            if destination.position == self.here.revision() and destination.is_consistent:
                return
            destination.apply(self.origin.changes(destination.position))

    def assert_identical(self):
        assert self.destination.lockstep
        assert self.there.get_all().kvs == self.here.get_all().kvs
        assert self.there.hash_kv().hash == self.here.hash_kv().hash

    def assert_equal_above_the_floor(self):
        assert not self.destination.lockstep
        assert contents(self.there) == contents(self.here)
        for wanted, actual in zip(self.here.get_all().kvs, self.there.get_all().kvs, strict=True):
            assert actual.mod_revision >= wanted.mod_revision and actual.create_revision >= wanted.create_revision


@pytest.fixture
def pair(tmp_path):
    require_tool("etcd")
    with ExitStack() as stack:
        made = Pair(tmp_path, stack)
        yield made
    vars(made).clear()  # The state file keeps its directory open for as long as it is referenced.


def contents(client):
    return {kv.key: (kv.value, kv.lease) for kv in client.get_all().kvs}


def by_creation(client):
    kvs = [kv for kv in client.get_all().kvs if kv.lease]
    assert len({kv.create_revision for kv in kvs}) == len(kvs)
    return [kv.key for kv in sorted(kvs, key=lambda kv: kv.create_revision)]


def send(client, *operations):
    client.call("/etcdserverpb.KV/Txn", rpc.TxnRequest(success=operations), rpc.TxnResponse)


def campaign(client, *leases):
    for lease in leases:
        client.put(b"jobs/%x" % lease, b"", client.grant(3600, lease))


@pytest.mark.parametrize("count", [600, 10_000], ids=["below the request limit", "above the request limit"])
def test_large_revocations_and_range_deletions_keep_lockstep(pair, count):
    lease = pair.here.grant(3600)
    for first in range(0, count, 100):
        puts = [{"key": b"%d/long-name/%05d" % (n % 3, n), "lease": n % 2 * lease} for n in range(first, first + 100)]
        send(pair.here, *({"request_put": each} for each in puts))
    pair.begin(exact=True)
    pair.here.revoke(lease)
    ranges = [{"request_delete_range": {"key": key + b"/", "range_end": key + b"0"}} for key in (b"2", b"0")]
    send(pair.here, *ranges, {"request_put": {"key": b"deleted"}})
    pair.catch_up()
    pair.assert_identical()


def test_writes_after_the_last_saved_state_keep_lockstep_across_a_kill(pair):
    pair.begin(exact=True)
    for n in range(5):
        pair.here.txn({b"k%d" % n: b"1"}, [b"k%d" % (n - 2)])
    pair.catch_up()
    pair.restart()
    pair.assert_identical()


def test_revision_from_another_cluster_does_not_end_lockstep(pair, monkeypatch):
    pair.begin(exact=True)
    with monkeypatch.context() as patch:
        patch.setattr(pair.target, "revision", lambda: 1000)
        patch.setattr(pair.target.identity, "check_still_same", Mock(side_effect=WrongCluster("another cluster")))
        with pytest.raises(WrongCluster):
            pair.destination.audit()
    pair.here.put(b"k", b"1")
    pair.destination.apply(pair.origin.changes(pair.destination.position))
    pair.catch_up()
    pair.assert_identical()


def test_value_just_below_the_request_limit_keeps_lockstep(pair):
    pair.here.put(b"guard" * 100, b"")
    pair.here.put(b"k", bytes(LIMIT - 100))
    pair.begin(exact=True)
    pair.assert_identical()


def test_transaction_above_the_request_limit_is_split_and_is_not_counted_as_foreign(pair):
    pair.begin(exact=True)
    pair.here.txn({b"k%d" % n: bytes(LIMIT // 3) for n in range(7)}, [])
    pair.catch_up()
    pair.assert_equal_above_the_floor()
    assert pair.destination.ownership.foreign_writes == 0


def test_merged_transactions_never_get_lower_revisions_and_the_handover_compacts_them(pair):
    pair.here.put(b"first", b"")
    pair.begin(exact=False)
    for n in range(300):
        last = pair.here.txn({b"k%d" % (n % 7): b"%d" % n}, [b"k%d" % ((n + 1) % 7)] * (n % 50 == 0))
    pair.catch_up()
    hand_over(pair.engine, lambda: None, may_compact=True)
    pair.assert_equal_above_the_floor()
    assert is_revision_compacted(pair.target, last + 1)


def test_empty_destination_is_recognized_after_a_foreign_write_and_a_kill_before_the_first_save(pair):
    pair.here.put(b"first", b"")
    pair.begin(exact=True)
    pair.there.put(b"theirs", b"")
    identity = ClusterIdentity(pair.target, pair.state, "target", lambda _: None, str)
    identity.check_endpoints()
    assert identity.is_verified(pair.target.endpoint)


def test_destination_is_still_recognized_after_all_its_keys_are_deleted_and_compacted(pair):
    pair.here.put(b"k", b"")
    pair.begin(exact=False)
    pair.here.delete(b"k")
    pair.catch_up()
    hand_over(pair.engine, lambda: None, may_compact=True)
    compact(pair.target, pair.there.revision())
    pair.target.identity.mark_unverified()
    assert pair.target.revision() == pair.there.revision()


def test_copy_continues_at_a_newer_revision_if_the_origin_compacts_during_it(pair, monkeypatch):
    for first in range(0, 6000, 100):
        pair.here.txn({b"k%04d" % n: b"" for n in range(first, first + 100)}, [])
    campaign(pair.here, 3, 2)
    read = pair.origin.range

    def compacting_read(request):
        if request.key > b"k5":
            monkeypatch.undo()
            pair.here.revoke(3)
            campaign(pair.here, 1)
            last = pair.here.txn({b"k0000": b"new", b"k5999": b"new"}, [b"k0001"])
            assert until(lambda: pair.origin.backlog.last == last)
            pair.here.compact(last)
        return read(request)

    monkeypatch.setattr(pair.origin, "range", compacting_read)
    pair.begin(exact=False)
    pair.assert_equal_above_the_floor()
    assert by_creation(pair.there) == [b"jobs/2", b"jobs/1"]


def test_leases_are_saved_shortest_first_so_that_a_new_engine_renews_them_in_that_order(pair):
    for lease, ttl in ((1, 9000), (2, 3000), (3, 6000)):
        pair.here.put(b"k%d" % lease, b"", pair.here.grant(ttl, lease))
    pair.begin(exact=True)
    pair.engine.save()
    pair.restart()
    assert pair.destination.leases.shortest_first() == [2, 3, 1]


def test_foreign_value_of_a_leased_key_is_undone_without_comparing_all_keys(pair):
    campaign(pair.here, 2, 1)
    pair.begin(exact=False, overwrites=True, undoes_at_once=True)
    compared = pair.destination.progress.cumulative
    pair.there.put(b"jobs/2", b"foreign", 2)
    pair.catch_up()
    pair.assert_equal_above_the_floor()
    assert pair.destination.progress.cumulative == compared


def test_gap_that_is_too_large_to_close_is_reported_as_a_risk(pair, monkeypatch):
    monkeypatch.setattr(destination_module, "MAX_PADDING", 5)
    for _ in range(20):
        pair.here.put(b"k", b"")
    pair.begin(exact=False)
    assert contents(pair.there) == contents(pair.here)
    [risk] = review_switch(pair.destination, may_compact=True).risks
    assert "at revision 2, and the primary at 21" in risk


def test_candidates_keep_their_order_in_a_copy_in_merged_writes_and_after_a_lost_lease(pair):
    campaign(pair.here, 0xFC, 0xFB, 0xFA)
    pair.begin(exact=False)
    campaign(pair.here, *range(40, 0, -1))
    pair.catch_up()
    assert by_creation(pair.there) == by_creation(pair.here)
    pair.there.revoke(0xFB)
    pair.catch_up()
    assert by_creation(pair.there) == by_creation(pair.here)
    pair.assert_equal_above_the_floor()


def test_renumbered_lock_is_a_risk_only_while_a_candidate_waits(pair):
    campaign(pair.here, 0xB, 0xA)
    pair.begin(exact=False)
    [risk] = review_switch(pair.destination, may_compact=True).risks
    assert "jobs/a, jobs/b" in risk
    pair.here.revoke(0xA)
    pair.catch_up()
    assert review_switch(pair.destination, may_compact=True).risks == []


@pytest.mark.parametrize("is_saved", [True, False])
def test_only_the_origins_leases_are_revoked_even_after_a_restart(pair, is_saved):
    pair.here.grant(3600, 1)
    pair.begin(exact=True)
    pair.there.grant(3600, 2)
    pair.destination.leases.sync()
    if is_saved:
        pair.engine.save()
    assert sorted(lease_ids(pair.target)) == [1, 2]
    pair.here.revoke(1)
    pair.restart()
    pair.destination.leases.sync()
    assert (lease_ids(pair.target), pair.destination.leases.owned) == ([2], set())


def test_lease_id_that_is_granted_again_gets_its_new_ttl(pair):
    pair.here.put(b"k", b"", pair.here.grant(1000, 7))
    pair.begin(exact=True)
    pair.here.revoke(7)
    pair.here.put(b"k", b"", pair.here.grant(3600, 7))
    pair.catch_up()
    hand_over(pair.engine, lambda: None, may_compact=True)
    assert pair.there.time_to_live(7).grantedTTL == 3600 and contents(pair.there) == contents(pair.here)


def test_repairs_do_not_delete_unchanged_keys_that_the_destinations_clients_may_watch(pair, monkeypatch):
    for n in range(1, 10):
        pair.here.put(b"plain/%d" % n, b"")
        pair.here.put(b"hosts/host-%d" % n, b"", pair.here.grant(3600, n))
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(destination_module, "MAX_PADDING", 0)
        pair.begin(exact=False, has_own_clients=True)
    pair.engine.save()
    pair.there.revoke(1)
    created = {(kv.key, kv.create_revision) for kv in pair.there.get_all().kvs}
    pair.restart()
    assert contents(pair.there) == contents(pair.here)
    assert created < {(kv.key, kv.create_revision) for kv in pair.there.get_all().kvs}


def test_deletion_during_a_restart_is_replicated_even_if_foreign_keys_cannot_be_tracked(pair, monkeypatch):
    monkeypatch.setattr("pyetcd.migrate.engine.ownership.MAX_FOREIGN_KEYS", 1)
    pair.here.put(b"k", b"")
    pair.begin(exact=False)
    pair.there.txn(dict.fromkeys((b"a", b"b", b"c"), b""), [])
    pair.catch_up()
    pair.engine.save()
    pair.here.delete(b"k")
    pair.restart()
    assert list(contents(pair.there)) == [b"a", b"b", b"c"]


def test_denied_compaction_is_a_risk_instead_of_a_failure(pair):
    pair.here.put(b"k", b"")
    pair.begin(exact=False)
    users = "user add root:x", "user add app:x", "role add all", "user grant-role app all"
    for command in (*users, "role grant-permission all readwrite '' --from-key", "auth enable"):
        assert etcdctl(pair.target.endpoint, *shlex.split(command)).returncode == 0
    pair.target.log_in_as("app", "x")
    hand_over(pair.engine, lambda: None, may_compact=True)
    assert "log in with the root role" in review_switch(pair.destination, may_compact=True).risks[0]


def test_foreign_changes_stay_until_the_origin_changes_the_same_key(pair):
    pair.here.txn({b"a": b"1", b"b": b"1", b"c": b"1"}, [])
    pair.begin(exact=False)
    pair.there.txn({b"a": b"foreign", b"c": b"foreign", b"new": b"foreign"}, [b"b"])
    pair.catch_up()
    pair.engine.save()
    pair.here.put(b"c", b"2")
    pair.restart()
    assert contents(pair.there) == {b"a": (b"foreign", 0), b"c": (b"2", 0), b"new": (b"foreign", 0)}
    assert pair.destination.ownership.foreign_keys == {b"a", b"b", b"new"}


def test_own_write_before_a_kill_is_not_kept_as_foreign(pair):
    pair.here.txn({b"a": b"1", b"b": b"1"}, [])
    pair.begin(exact=False)
    pair.here.delete(b"a")
    pair.restart()
    pair.assert_equal_above_the_floor()


def test_foreign_value_is_not_undone_until_it_has_been_saved(pair):
    pair.here.put(b"k", b"1")
    pair.begin(exact=False, overwrites=True, undoes_at_once=True)
    pair.there.put(b"k", b"foreign")
    (pair.state.state_dir / "replaced.jsonl").mkdir()
    with pytest.raises(OSError, match="replaced"):
        pair.catch_up()
    assert contents(pair.there) == {b"k": (b"foreign", 0)}
    (pair.state.state_dir / "replaced.jsonl").rmdir()
    pair.catch_up()
    pair.assert_equal_above_the_floor()


def test_renumbered_destination_is_compacted_with_its_origin(pair):
    pair.here.put(b"k", b"")
    pair.begin(exact=False)
    before = pair.there.revision()
    pair.here.put(b"k", b"1")
    last = pair.here.put(b"k", b"2")
    pair.catch_up()
    pair.here.compact(last)
    pair.destination.sync_compaction()
    assert is_revision_compacted(pair.target, before)


def test_restored_target_is_accepted_after_a_lease_expired_but_not_after_a_client_wrote(pair):
    for client in (pair.here, pair.there):
        client.put(b"k", b"1")
        campaign(client, 1)
    pair.here.put(b"k", b"2")
    pair.there.revoke(1)
    assert not examine_target(pair.origin, pair.target, overwrite=False, replays=True)["lockstep"]
    pair.there.put(b"own", b"")
    with pytest.raises(MigrateError, match="not a copy of the source"):
        examine_target(pair.origin, pair.target, overwrite=False, replays=True)


def test_restored_lease_without_keys_is_revoked_if_it_ends_before_the_first_round(pair):
    for client in (pair.here, pair.there):
        client.put(b"k", b"1")
        client.grant(3600, 1)
    foreign = pair.there.grant(3600, 2)
    pair.begin(exact=True)
    pair.here.revoke(1)
    pair.destination.leases.sync()
    assert lease_ids(pair.target) == [foreign]


def test_cluster_is_distinguished_from_its_twin_but_not_from_itself(pair):
    require_distinct(pair.source, pair.target)
    with pytest.raises(MigrateError, match="both belong to the same cluster"):
        require_distinct(pair.source, pair.source)
    assert lease_ids(pair.source) == lease_ids(pair.target) == []


def test_backlog_file_keeps_unreleased_transactions_across_a_restart(tmp_path):
    backlog = Backlog(tmp_path / "backlog")
    backlog.restart_at(4)
    backlog.add([(4, b"old"), (5, b"a"), (6, b"b"), (7, b"c")])
    backlog.restart_at(5)
    backlog.close()
    backlog = Backlog(tmp_path / "backlog")
    assert (backlog.covers(4), backlog.read(5)) == (False, [b"b", b"c"])
    backlog.restart_at(2)
    assert (backlog.last, backlog.read(2)) == (2, [])
    backlog.close()
