"""The state of a cluster at a past revision, as rows of etcd's buckets: a snapshot, and the changes behind it.

Revisions only grow, so the rows of the changes simply follow those of the snapshot.  The compact revision is noted as
one that was asked for and not carried out: whatever starts on the rows, official etcd too, drops what it has to.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, field
from errno import EEXIST
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple

from pyetcd.durable_files import sync_folder
from pyetcd.errors import naming
from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.server.datadir.from_source import write_snapshot
from pyetcd.state.lease.lease import Lease, from_record, record_key
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import SCHEDULED
from pyetcd.state.mvcc.record import encode_tombstone, key_of_body
from pyetcd.state.mvcc.revision import TOMBSTONE, from_key, main_key, main_of
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.reader import BboltReader

DELETE = 1
PUT_BYTES = 17
"""The key of a put has so many bytes, that of a delete one more."""
UNKNOWN_SECONDS = 60
"""The TTL of a lease that had ended before it could be asked for."""


class SnapshotRevisions(NamedTuple):
    """How far a snapshot goes, and how far it is compacted."""

    revision: int
    compacted: int


def revisions_of(snapshot: Path) -> SnapshotRevisions:
    """Read what a snapshot file covers.  Raises BrokenFile, OSError."""
    with BboltReader(str(snapshot)) as reader:
        compacted = int.from_bytes(dict(reader.rows(Bucket.META)).get(SCHEDULED, b"")[:8], "big")
        last = next((main_of(from_key(key)) for key, _ in reader.rows(Bucket.KEY, backwards=True)), 1)
    return SnapshotRevisions(max(last, compacted), compacted)  # the last one may have left no row


def key_rows(snapshot: Path) -> Iterator[tuple[bool, KeyValue]]:
    """Read every change that a snapshot file has, ascending, and whether it is a delete; then only the key is known.

    Raises BrokenFile, OSError.
    """
    with BboltReader(str(snapshot)) as reader:
        for key, body in reader.rows(Bucket.KEY):
            kv, packed = KeyValue.FromString(body), from_key(key)
            if packed & TOMBSTONE:
                kv.mod_revision = main_of(packed)
            yield bool(packed & TOMBSTONE), kv


def key_at(snapshot: Path, revision: int, key: bytes) -> KeyValue | None:
    """Return what a revision wrote to a key; None where the snapshot file has nothing of it.

    Raises BrokenFile, OSError.
    """
    found = None
    with BboltReader(str(snapshot)) as reader:
        begin, end = main_key(revision), main_key(revision + 1)
        for row, body in takewhile(lambda each: each[0] < end, reader.rows_from(Bucket.KEY, begin)):
            if len(row) == PUT_BYTES and key_of_body(body) == key:
                found = KeyValue.FromString(body)
    return found


@dataclass
class PastState:
    """A state.

    snapshot  file with an earlier state, or with a later one that still has this revision
    changes   gives what happened behind the snapshot: revisions, ascending, with their events (mvccpb.Event)
    revision, compacted  of the state that is wanted
    seconds   granted seconds of leases by id; the snapshot knows others
    living    gives the ids of the leases there were, from those of the snapshot
    is_dense  leaves out the rows that the compaction drops anyway
    """

    snapshot: Path
    changes: Callable[[], Iterable[tuple[int, Iterable[Any]]]]
    revision: int
    compacted: int
    seconds: Mapping[int, int] = field(default_factory=dict)
    living: Callable[[Set[int]], Set[int]] = frozenset
    is_dense: bool = False
    _bound: dict[bytes, int] = field(default_factory=dict, init=False)
    _newest: dict[bytes, bytes] | None = field(default=None, init=False)

    def rows(self, bucket: str) -> Iterator[Row]:
        """Return the rows of a bucket, ascending; ``key`` has to be read before ``lease``.

        Raises BrokenFile, OSError, and what ``changes`` raises.
        """
        if bucket == Bucket.KEY:
            return self._dense_keys() if self.is_dense else self._keys()
        with BboltReader(str(self.snapshot)) as reader:
            rows = [] if bucket == Bucket.ALARM else list(reader.rows(bucket))  # one would refuse writes
        if bucket == Bucket.LEASE:
            return self._leases(rows)
        return iter(self._with_compaction(rows) if bucket == Bucket.META else rows)

    def _with_compaction(self, rows: list[Row]) -> list[Row]:
        return sorted({**dict(rows), SCHEDULED: main_key(self.compacted)}.items()) if self.compacted else rows

    def _dense_keys(self) -> Iterator[Row]:
        """Return what is newer than the compact revision, and of each key that lived there the last row before."""
        begin, stop = main_key(self.compacted), main_key(self.compacted + 1)
        if self._newest is None:
            old = takewhile(lambda row: row[0] < stop, self._keys())
            self._newest = {key_of_body(body): key for key, body in old}
        for key, body in self._keys():
            if key >= stop or (self._newest[key_of_body(body)] == key and (key >= begin or len(key) == PUT_BYTES)):
                yield key, body

    def _keys(self) -> Iterator[Row]:
        self._bound.clear()
        stop = main_key(self.revision + 1)
        with BboltReader(str(self.snapshot)) as reader:
            for key, body in reader.rows(Bucket.KEY):
                if key >= stop:
                    return
                kv = KeyValue.FromString(body)
                self._bind(kv.key, kv.lease)
                yield key, body
        for revision, events in self.changes():
            yield from self._rows_of(revision, events)

    def _rows_of(self, revision: int, events: Iterable[Any]) -> Iterator[Row]:
        """Return the rows of a transaction: the place of an event in it is its sub revision."""
        head = revision.to_bytes(8, "big") + b"_"
        for sub, event in enumerate(events):
            kv = event.kv
            if event.type == DELETE:
                self._bind(kv.key, 0)
                yield head + sub.to_bytes(8, "big") + b"t", encode_tombstone(kv.key)
            else:
                self._bind(kv.key, kv.lease)
                yield head + sub.to_bytes(8, "big"), kv.SerializeToString()

    def _bind(self, key: bytes, lease: int) -> None:
        if lease:
            self._bound[key] = lease
        elif self._bound:
            self._bound.pop(key, None)

    def _leases(self, rows: list[Row]) -> Iterator[Row]:
        """Return those there were, and every one that a living key names: without its lease the key would never end."""
        known = {lease.id: lease.ttl for lease in (from_record(row, 0) for _, row in rows)}
        living = self.living(known.keys())
        seconds = known | dict(self.seconds)
        for each in sorted({*living, *self._bound.values()}, key=record_key):
            yield record_key(each), Lease(each, seconds.get(each, UNKNOWN_SECONDS)).record()


def state_in(snapshot: Path) -> PastState:
    """Return the newest state of a snapshot file.  Raises BrokenFile, OSError."""
    return PastState(snapshot, list, *revisions_of(snapshot))


def write_past(state: PastState, target: Path) -> None:
    """Write the state as a snapshot file for its owner; the name appears when the file is whole.

    Raises FileExistsError, and as ``rows`` does.
    """
    scratch = target.with_name(f".{target.name}.{os.getpid()}")
    with naming(target):
        refuse_existing(target)
        os.close(os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        try:
            write_snapshot(scratch, state.rows)
            _sync(scratch)
            os.link(scratch, target)  # unlike a renaming it replaces nothing
            sync_folder(target.parent)
        finally:
            scratch.unlink()


def refuse_existing(target: Path) -> None:
    """Raises FileExistsError when there is something."""
    if os.path.lexists(target):
        raise FileExistsError(EEXIST, os.strerror(EEXIST), str(target))


def _sync(path: Path) -> None:
    with open(path, "rb") as file:
        os.fsync(file.fileno())
