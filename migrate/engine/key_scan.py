"""Pair all keys of the origin with those of the destination, even if the origin compacts during the scan."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import SourceCompacted

from ..compare.clusters import pair_by_key
from .cluster_relation import Pair
from .origin import Origin, read_ahead, read_key, read_keys


class KeyScan:
    """A scan at ``revision``. After a compaction, it moves to a newer revision, and repeats the keys that changed."""

    def __init__(self, origin: Origin, destination: ClusterClient, prefix: bytes, revision: int) -> None:
        self.revision = revision
        self._origin = origin
        self._destination = destination
        self._prefix = prefix
        self._next_key = b""

    def pairs(self, on_newer_revision: Callable[[], object]) -> Iterator[Pair]:
        """Yield the pairs. ``on_newer_revision`` must finish the writes for all earlier pairs."""
        while True:
            wanted = read_ahead(read_keys(self._origin.range, self._prefix, self.revision, self._next_key))
            actual = read_keys(self._destination.range, self._prefix, start=self._next_key)
            try:
                for pair in pair_by_key(wanted, actual):
                    yield pair
                    self._next_key = pair[0] + b"\0"
            except SourceCompacted:
                yield from self._advance(on_newer_revision)
            else:
                return

    def _advance(self, on_newer_revision: Callable[[], object]) -> Iterator[Pair]:
        newest = self._origin.revision()
        while self.revision < newest:
            changed: dict[bytes, kvpb.KeyValue | None] = {}
            for revision, changes in self._origin.changes(self.revision):
                self.revision = revision
                for is_deleted, body in changes:
                    kv = kvpb.KeyValue.FromString(body)
                    changed[kv.key] = None if is_deleted else kv
            self._origin.retain(self.revision)
            on_newer_revision()
            for key in (key for key in changed if key < self._next_key):
                yield key, changed[key], read_key(self._destination.range, key)
