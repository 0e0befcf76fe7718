"""etcd and a Store run the same operations. Range responses, HashKV results and errors must be identical."""

from __future__ import annotations

import random

import grpc
import pytest

from pyetcd.errors import Compacted, FutureRevision
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.mvcc import MemoryBackend, Query, RangeResult, Store
from tests.state.mvcc.etcd_client import Etcd, etcd
from tests.state.mvcc.helpers import run_compaction

pytestmark = pytest.mark.all

__all__ = ["etcd"]  # re-exports the fixture

KEYS = [b"a", b"a\x00", b"aa", b"ab", b"b", b"b/1", b"b/2", b"c", b"d\xff", b"e", b"\xff"] + [
    b"n%02d" % n for n in range(20)
]
ENDS = [b"", b"\0", b"b", b"c", b"n", b"n10", b"\xff"]
TEXTS = {
    Compacted: "etcdserver: mvcc: required revision has been compacted",
    FutureRevision: "etcdserver: mvcc: required revision is a future revision",
}


def encoded(result: RangeResult) -> bytes:
    """Encode the store's result as a response without its header field."""
    count = b"\x20" + varint(result.count) if result.count else b""
    return result.kvs.join() + (b"\x18\x01" if result.more else b"") + count


class Pair:
    """Runs the same operations on an etcd server and a Store, and compares the results."""

    def __init__(self, etcd: Etcd, seed: int) -> None:
        self.etcd = etcd
        self.store = Store(MemoryBackend())
        self.random = random.Random(seed)

    def write(self) -> None:
        draw, store = self.random, self.store
        key, end = draw.choice(KEYS), draw.choice(ENDS)
        kind = draw.random()
        if kind < 0.6:
            value, lease = draw.randbytes(draw.choice([0, 1, 9, 140])), draw.choice([0, 0, 5, 77])
            store.put(key, value, lease)
            assert self.etcd.put(key, value, lease) == store.revision
        elif kind < 0.8:
            end = end if draw.random() < 0.3 else b""
            store.delete_range(key, end)
            assert self.etcd.delete(key, end).header.revision == store.revision
        else:
            self.txn(draw.sample(KEYS, 5))

    def txn(self, keys: list[bytes]) -> None:
        """Run a transaction with two puts, two deletes and another put, each for a different key."""
        txn, ops = self.store.begin(), []
        for n, key in enumerate(keys):
            if n in (2, 3):
                txn.delete_range(key, b"")
                ops.append(rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key)))
            else:
                txn.put(key, b"txn")
                ops.append(rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"txn")))
        txn.end()
        assert self.etcd.txn(ops) == self.store.revision

    def query(self) -> Query:
        draw = self.random
        revision = draw.choice([0, 0, draw.randint(1, self.store.revision + 1)])
        bounds = [draw.choice([0, 0, 0, draw.randint(1, self.store.revision)]) for _ in range(4)]
        key, end, limit = draw.choice(KEYS), draw.choice(ENDS), draw.choice([0, 0, 1, 3, 8])
        order, target = draw.randint(0, 2), draw.randint(0, 4)
        return Query(key, end, limit, revision, order, target, draw.random() < 0.2, draw.random() < 0.1, *bounds)

    def same_range(self, q: Query) -> None:
        try:
            ours = encoded(self.store.range(q))
        except (Compacted, FutureRevision) as error:
            with pytest.raises(grpc.RpcError) as caught:
                self.etcd.range(q)
            assert caught.value.details() == TEXTS[type(error)]
            return
        described = {name: getattr(q, name) for name in q.__slots__}
        assert self.etcd.range(q) == ours, described

    def compact(self, revision: int) -> None:
        self.store.compact(revision)
        run_compaction(self.store)
        self.etcd.compact(revision)

    def same_hash(self, revision: int) -> None:
        try:
            ours = self.store.hash_kv(revision)
        except (Compacted, FutureRevision) as error:
            with pytest.raises(grpc.RpcError) as caught:
                self.etcd.hash_kv(revision)
            assert caught.value.details() == TEXTS[type(error)]
            return
        theirs = self.etcd.hash_kv(revision)
        assert (theirs.hash, theirs.compact_revision, theirs.hash_revision) == ours


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.release) for seed in (1, 2))])
def test_ranges_and_hashes_match_etcd_under_a_random_workload(etcd: Etcd, seed: int) -> None:
    """Each round writes, compares ranges and hashes at many revisions, and compacts at a recent revision."""
    pair = Pair(etcd, seed)
    etcd.grant(5)
    etcd.grant(77)
    pair.same_hash(0)
    if seed == 2:
        pair.compact(0)  # as in etcd, every later HashKV(0) returns the hash that this compaction cached
        pair.same_hash(0)
    for _ in range(4):
        for _ in range(60):
            pair.write()
        revision = pair.store.revision
        for _ in range(150):
            pair.same_range(pair.query())
        for at in range(revision - 25, revision + 2):
            pair.same_hash(at)
        pair.compact(revision - pair.random.randint(0, 20))
        for at in (0, -1, *range(revision - 25, revision + 2)):
            pair.same_hash(at)
        for _ in range(50):
            pair.same_range(pair.query())
        pair.store.check()


def test_hash_of_an_emptied_store_matches_etcd(etcd: Etcd) -> None:
    """If no key exists at a revision, etcd hashes the rows that an earlier compaction left."""
    pair = Pair(etcd, 0)
    for key in (b"a", b"b"):
        pair.store.put(key, b"1")
        etcd.put(key, b"1")
    pair.compact(3)
    pair.store.delete_range(b"a", b"\0")
    etcd.delete(b"a", b"\0")
    for at in (0, 3, 4):
        pair.same_hash(at)
    pair.compact(4)
    for at in (0, 3, 4):
        pair.same_hash(at)


def test_order_of_keys_with_equal_sort_values_matches_etcd(etcd: Etcd) -> None:
    """The ranges have random sizes of up to a few hundred keys."""
    pair = Pair(etcd, 7)
    draw = pair.random
    names = [b"t%03d" % n for n in range(400)]
    for kinds in (2, 5, 90):
        for name in draw.sample(names, 300):
            value = b"%d" % draw.randrange(kinds)
            pair.store.put(name, value)
            etcd.put(name, value)
        for _ in range(60):
            a, b = sorted(draw.sample(names, 2))
            order, target, limit = draw.randint(0, 2), draw.randint(1, 4), draw.choice([0, 0, 20])
            pair.same_range(Query(a, b, limit, 0, order, target))
