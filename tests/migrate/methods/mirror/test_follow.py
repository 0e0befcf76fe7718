"""A mirror keeps the revisions and hash of upstream etcd through restarts, crashes, compactions and expiry."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from tests.migrate.migration_process import Mirror
from tests.migrate.workload import Client, Watcher, Writer, until
from tests.servers import Server, command_under_test


@pytest.fixture
def mirror(source: Server, tmp_path: Path) -> Iterator[Mirror]:
    server = Mirror([source.endpoint], tmp_path / "mirror")
    yield server
    server.kill()


def same(source: Server, mirror: Mirror) -> None:
    """Check that the keys and hashes of both sides are equal at the source's latest revision."""
    there, here = Client(source.endpoint), Client(mirror.endpoint)
    last = there.revision()
    assert until(lambda: mirror.has(last)), mirror.status()
    assert here.get_all(last).kvs == there.get_all(last).kvs
    assert until(lambda: here.hash_kv(last).compact_revision == there.hash_kv(last).compact_revision)
    assert here.hash_kv(last).hash == there.hash_kv(last).hash


@pytest.mark.all
def test_replicated_data_matches_the_source_cluster_after_the_migration_process_crashes_twice(
    source: Server, mirror: Mirror
) -> None:
    """Writes continue while the mirror is killed. Watchers of the source and the mirror get the same events."""
    client = Client(source.endpoint)
    for n in range(300):
        client.put(b"/old/%d" % n, b"v" * 100)
    client.delete(b"/old/1", b"/old/2")
    start = client.revision() + 1
    there = Watcher(source.endpoint, start)
    there.start()
    writers = [Writer(f"w{n}", source.endpoint, seed=n) for n in range(3)]
    for writer in writers:
        writer.start()
    mirror.start()
    here = Watcher(mirror.endpoint, start)
    here.start()
    for _ in range(2):
        reached = client.revision() + 200
        assert until(lambda: mirror.has(reached))  # noqa: B023
        mirror.kill()
        mirror.start()
    for writer in writers:
        writer.finish()
    same(source, mirror)
    last = client.revision()
    assert here.finish(last) == there.finish(last)
    assert not here.problem
    assert len({event[0] for event in here.events}) >= last - start


def test_migration_replica_rejects_writes_and_cannot_be_started_as_a_normal_server(
    source: Server, mirror: Mirror
) -> None:
    client = Client(source.endpoint)
    client.put(b"a", b"1")
    mirror.start()
    here = Client(mirror.endpoint)
    for write in (
        lambda: here.put(b"b", b"2"),
        lambda: here.delete(b"a"),
        lambda: here.txn({b"a": b"2"}, []),
        lambda: here.grant(5),
        lambda: here.compact(2),
    ):
        with pytest.raises(grpc.RpcError) as refused:
            write()
        assert refused.value.code() is grpc.StatusCode.FAILED_PRECONDITION
        assert "fenced" in refused.value.details()
    assert until(lambda: mirror.has(2))
    assert here.txn({}, []) == 2
    assert here.get_all().kvs == client.get_all().kvs
    mirror.kill()
    plain = Server(command_under_test(), mirror.folder)
    with pytest.raises(RuntimeError, match="contains a mirror of another cluster"):
        plain.start()


def test_leases_and_compactions_are_replicated(source: Server, mirror: Mirror) -> None:
    """This covers lease IDs, TTLs, keys and expiry, the compact revision, and a lease granted after the first copy."""
    client = Client(source.endpoint)
    long = client.grant(600)
    client.put(b"held", b"1", long)
    short = client.put_expiring(b"passing", b"1", ttl=6)
    mirror.start()
    late = client.grant(900, 77)
    client.put(b"late", b"1", late)
    here = Client(mirror.endpoint)
    assert until(lambda: here.time_to_live(late).keys == [b"late"])
    assert here.time_to_live(late).grantedTTL == 900
    ttl = here.time_to_live(long)
    assert (ttl.grantedTTL, list(ttl.keys)) == (600, [b"held"])
    assert 0 < ttl.TTL <= 600
    assert until(lambda: here.time_to_live(short).TTL == -1)
    client.revoke(late)
    for n in range(20):
        client.put(b"k", b"%d" % n)
    client.compact(client.revision() - 3)
    assert until(lambda: here.time_to_live(late).TTL == -1)
    same(source, mirror)


@pytest.mark.all
def test_migration_copies_all_data_again_if_the_source_cluster_compacted_unreplicated_revisions(
    source: Server, mirror: Mirror
) -> None:
    """The new copy includes the missed deletions and has the revision of the source."""
    client = Client(source.endpoint)
    for n in range(50):
        client.put(b"/x/%d" % n, b"1")
    mirror.start()
    assert until(lambda: mirror.has(client.revision()))
    mirror.kill()
    client.delete(b"/x/1", b"/x/2")
    client.put(b"/y", b"2")
    client.compact(client.revision())
    client.put(b"/z", b"3")
    mirror.start()
    assert until(lambda: mirror.process is not None and mirror.has(client.revision()))
    same(source, mirror)
