"""Long operations overlap on the real RocksDB backend, and each result equals the model at one revision.

The simulation has its own database, so it cannot find a misuse of RocksDB. ``PYTHONMALLOC=debug`` overwrites freed
memory, which turns a dangling pointer into a wrong result.
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import astuple
from random import Random

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.key_value_codec import encode_tombstone
from pyetcd.storage.bbolt.reader import BboltReader
from tests.clusters.cluster import Cluster
from tests.clusters.raw_requests import KeyValueClient
from tests.model import KV, DeleteRange, Model, Put
from tests.state.mvcc.encoding import encode_kv
from tests.state.mvcc.helpers import SlowHash

pytestmark = pytest.mark.all
SEEDS = [1, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(2, 9))]
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


class Workload:
    """Sends large writes, and applies them to the model. Each ``read`` method returns a function that checks it."""

    def __init__(self, client, seed, folder):
        self.client, self.random, self.folder = client, Random(seed), folder
        self.model, self.rows = Model(), SlowHash()
        self.compacted = -1
        self.leases = set()
        self.revoked_at = {}

    def apply(self, operations):
        self.model.batch(tuple(operations))
        revision = self.model.revision
        for sub, event in enumerate(self.model.events[revision]):
            body = encode_tombstone(event.kv.key) if event.deleted else encode_kv(*astuple(event.kv))
            self.rows.entries.append((revision, sub, event.deleted, event.kv.key, body))

    def transaction(self, prefix, lease=0):
        numbers = self.random.sample(range(3000), self.random.randrange(2000, 3000))
        puts = [Put(b"%s/%04d" % (prefix, number), self.random.randbytes(200), lease) for number in numbers]
        self.apply(puts)
        success = [{"request_put": {"key": put.key, "value": put.value, "lease": lease}} for put in puts]
        return "KV/Txn", rpc.TxnRequest(success=success)

    def prepare(self, kind):
        """Create the keys that a large write needs, and return its method and request."""
        if kind == "transaction":
            return self.transaction(b"kept")
        lease = self.client.grant(3600)
        self.leases.add(lease)
        self.client.call(*self.transaction(b"temporary", lease))
        self.apply([DeleteRange(b"t", b"u")])
        if kind == "deletion":
            return "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"t", range_end=b"u")
        self.revoked_at[lease] = self.model.revision
        return "Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)

    def rows_after_compaction(self, compacted):
        rows = SlowHash()
        rows.entries = self.rows.entries
        rows.compact(compacted)
        return rows

    def read_list(self):
        call = self.client.start("KV/Range", rpc.RangeRequest(**EVERYTHING), rpc.RangeResponse)
        return lambda: self.check_list(call.result())

    def check_list(self, response):
        found = [KV(e.key, e.create_revision, e.mod_revision, e.version, e.value, e.lease) for e in response.kvs]
        expected = self.model.states[response.header.revision]
        assert found == [expected[key] for key in sorted(expected)]

    def read_hash_kv(self):
        call = self.client.start("Maintenance/HashKV", rpc.HashKVRequest(), rpc.HashKVResponse)
        return lambda: self.check_hash_kv(call.result())

    def check_hash_kv(self, response):
        rows = self.rows_after_compaction(response.compact_revision)
        assert response.hash == rows.hash(response.hash_revision, response.compact_revision)

    def read_snapshot(self):
        stream = self.client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=300)
        return lambda: self.check_snapshot(b"".join(rpc.SnapshotResponse.FromString(each).blob for each in stream))

    def check_snapshot(self, data):
        (path := self.folder / "snapshot.db").write_bytes(data)
        with BboltReader(str(path)) as reader:
            rows = {(number(key[:8]), number(key[9:17]), body) for key, body in reader.rows("key")}
            compacted = number(dict(reader.rows("meta")).get(b"scheduledCompactRev", b"")[:8])
            leases = {number(key) for key, _ in reader.rows("lease")}
        revision = max(rows)[0]
        assert revision in (self.model.revision - 1, self.model.revision)
        needed, allowed = (
            {(main, sub, body) for main, sub, _, _, body in each.entries if main <= revision}
            for each in (self.rows_after_compaction(compacted), self.rows)
        )
        assert (len(needed - rows), len(rows - allowed)) == (0, 0)
        assert leases == {lease for lease in self.leases if self.revoked_at.get(lease, revision + 1) > revision}

    def defragment(self):
        return self.client.start("Maintenance/Defragment", rpc.DefragmentRequest(), None).result

    def compact(self):
        self.compacted = self.random.randrange(max(self.compacted, 1) + 1, self.model.revision)
        request = rpc.CompactionRequest(revision=self.compacted, physical=True)
        return self.client.start("KV/Compact", request, None).result

    def hash_buckets(self):
        return self.client.start("Maintenance/Hash", rpc.HashRequest(), rpc.HashResponse)

    def overlap(self, kind, compacts):
        write = self.prepare(kind)
        before = self.hash_buckets().result()
        checks, hashes = [self.compact()] if compacts else [], []
        checks.append(self.client.start(*write, None).result)
        operations = [self.read_snapshot] * 3 + [self.read_list, self.read_hash_kv, self.defragment]
        for operation in self.random.sample(operations, len(operations)):
            # Each round trip lets the server advance by a few steps, however fast the machine is.
            self.client.call("KV/Range", rpc.RangeRequest(key=b"x", serializable=True))
            checks.append(operation())
            if not compacts:  # Hash also covers the rows that a compaction has not removed yet.
                hashes.append(self.hash_buckets())
        for check in checks:
            check()
        idle = {each.header.revision: each.hash for each in (before, self.hash_buckets().result())}
        assert all(idle[each.result().header.revision] == each.result().hash for each in hashes)
        if compacts:
            self.check_hash_kv(self.client.hash_kv(self.compacted))


def number(raw):
    return int.from_bytes(raw, "big")


@pytest.fixture
def cluster(tmp_path, seed):
    cluster = Cluster("p", tmp_path, ["--max-txn-ops=3000", "--snapshot-count=2", "--snapshot-catchup-entries=2"])
    member = cluster.members["a"]
    member.environment["PYTHONMALLOC"] = "debug"
    if seed % 2:
        member.flags += ("--value-cache-bytes=300000",)
    with cluster:
        yield cluster


@pytest.fixture
def workload(cluster, seed, tmp_path):
    with KeyValueClient(cluster.members["a"].endpoint, timeout=300) as client:
        workload = Workload(client, seed, tmp_path)
        client.call(*workload.prepare("transaction"))
        yield workload


@pytest.mark.parametrize("seed", SEEDS)
def test_reads_and_maintenance_during_large_writes_each_see_one_revision(workload):
    rounds = [(kind, compacts) for kind in ("deletion", "revocation", "transaction") for compacts in (False, True)]
    for kind, compacts in workload.random.sample(rounds, len(rounds)):
        workload.overlap(kind, compacts)


@pytest.mark.parametrize("seed", SEEDS[1:])
def test_etcd_member_that_joins_during_large_writes_receives_one_revision(cluster, workload):
    cluster.announce("b", "o", learner=True)
    learner, write = cluster.members["b"], workload.prepare("transaction")
    puts = [Put(each.request_put.key, each.request_put.value) for each in write[1].success]
    calls = [workload.client.start(*write, None)]
    with ThreadPoolExecutor() as pool:
        started = pool.submit(learner.start)
        while len(calls) < 40 and not started.done():  # The writes are equal, so their order does not matter.
            calls.append(workload.client.start(*write, None))
            calls[-2].result()
        started.result()
    for call in calls[1:]:
        call.result()
        workload.apply(puts)
    cluster.promote("b")
    assert "applied snapshot" in learner.log_text()
    with KeyValueClient(learner.endpoint) as client:
        assert client.revision() == workload.model.revision
        workload.check_list(client.get_all())
        workload.check_hash_kv(client.hash_kv())
