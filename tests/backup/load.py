"""A random workload with every kind of key change. It also collects hashes from the source."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

import grpc
from pyetcd.backup.time_format import now

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import SourceHash
from tests.migrate.workload import KV, Client


class Hash(NamedTuple):
    """The source's HashKV result for ``revision`` while its compact revision was ``compacted``."""

    revision: int
    compacted: int
    hash: int

    @property
    def answer(self) -> SourceHash:
        return SourceHash(revision=self.revision, compacted=self.compacted, hash=self.hash)


class Seen(NamedTuple):
    """A revision that was current at some point between sending a request and receiving its response."""

    asked: int
    revision: int
    answered: int


def put(key: str, size: int = 30, lease: int = 0) -> rpc.RequestOp:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key.encode(), value=random.randbytes(size), lease=lease))


def delete(key: str, end: str = "") -> rpc.RequestOp:
    return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key.encode(), range_end=end.encode()))


class Load(threading.Thread):
    """Writes and collects ``hashes`` until ``stop`` is called. Compacts up to the revision that ``may_go`` returns."""

    pause = 0.01

    def __init__(self, endpoint: str, seed: int, may_go: Callable[[], int]) -> None:
        super().__init__(daemon=True)
        self.client = Client(endpoint)
        self.random = random.Random(seed)
        self.may_go = may_go
        self.hashes: list[Hash] = []
        self.seen: list[Seen] = []
        self.writes = 0
        self._stopped = threading.Event()

    def write_more(self, count: int) -> None:
        """Wait for ``count`` more writes."""
        target = self.writes + count
        while self.writes < target and self.is_alive():
            time.sleep(0.05)

    def stop(self) -> None:
        self._stopped.set()
        self.join()

    def run(self) -> None:
        while not self._stopped.wait(self.pause):
            with suppress(grpc.RpcError):  # the source may be down
                self._write()
                self.writes += 1
                if self.writes % 10 == 0:
                    self._record_hash()
                if self.writes % 50 == 0:
                    self.compact(self.may_go())

    def compact(self, revision: int) -> None:
        """Compact, unless the revision deleted and re-created a key. etcd would then drop the live key from disk."""
        found = self.client.call(KV + "Range", rpc.RangeRequest(key=b"z/again", revision=revision), rpc.RangeResponse)
        if revision and all(kv.mod_revision != revision for kv in found.kvs):
            self.client.compact(revision)

    def _write(self) -> None:
        self.client.call(KV + "Txn", rpc.TxnRequest(success=self._operations()), rpc.TxnResponse)

    def _operations(self) -> list[rpc.RequestOp]:
        """Return a random transaction: unsorted puts with range deletes, a re-created key, a leased key or a put."""
        number, choice = self.random.randrange(100), self.random.random()
        if choice < 0.3:
            names = self.random.sample(range(100), 5)
            return [*(put(f"t/{each:03}") for each in names), delete("w/1", "w/2"), delete(f"u/{number}")]
        if choice < 0.4:  # an unbounded range delete allows a key to be re-created in the same revision
            return [delete("z", "\0"), put("z/again")]
        if choice < 0.5:
            return [put(f"l/{number}", lease=self.client.grant(self.random.randint(1, 5)))]
        if choice < 0.52:
            return [put("big", 700_000), put("big2", 700_000)]
        return [put(f"w/{number:03}")] if choice < 0.9 else [delete(f"w/{number:03}")]

    def _record_hash(self) -> None:
        asked, newest = now(), self.client.revision()
        self.seen.append(Seen(asked, newest, now()))
        revision = self.random.randint(max(1, newest - 20), newest)
        answer = self.client.hash_kv(revision)
        self.hashes.append(Hash(revision, max(answer.compact_revision, 0), answer.hash))
