"""Reconstructs the database at a past revision from a snapshot and the changes after it.

The result is a sequence of rows for each bucket of etcd's bbolt database. For the ``key`` bucket, which is ordered by
revision, the snapshot's rows come first and the later changes follow.

The cluster may have compacted its history after the snapshot was taken. By default, the result still contains the
compacted revisions, and the compaction is marked as scheduled. The first server that starts on the database then
removes those revisions.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, field
from errno import EEXIST
from itertools import chain, compress, islice, repeat, takewhile
from operator import itemgetter
from pathlib import Path
from struct import Struct
from typing import NamedTuple

from pyetcd.base.durable_files import sync_directory
from pyetcd.errors import naming
from pyetcd.pb.columns import integer_column
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.state.lease.lease import Lease, from_record, record_key
from pyetcd.state.mvcc.backend import Bucket, in_batches
from pyetcd.state.mvcc.compaction import SCHEDULED
from pyetcd.state.mvcc.key_value_codec import encode_tombstone, key_of_body
from pyetcd.state.mvcc.revision import from_key, main_key, main_revision
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.storage.bbolt.snapshot_file import STORAGE_VERSION, write_snapshot

PUT_BYTES = 17
"""The length of the row key of a put. The row key of a delete is one byte longer."""
FALLBACK_TTL = 60
"""The TTL in seconds to use for a lease that expired or was revoked before its TTL could be queried."""
NEWEST_CHANGES, NEWEST_BYTES = 32, 1 << 18
_ROW_KEY = Struct(">QcQ")
_BATCH_ROWS = 1000

type Writes = tuple[list[int], list[int], list[bytes]]
"""The revision, the type and the encoded KeyValue of each event in some consecutive revisions."""


class SnapshotRevisions(NamedTuple):
    """The latest revision and the compact revision of a snapshot."""

    revision: int
    compacted: int


def read_revision_range(snapshot: Path) -> SnapshotRevisions:
    """Read the revision range of a snapshot file.

    Raises CorruptBboltFile if the file is corrupt, and OSError if the file cannot be read.
    """
    with BboltReader(str(snapshot)) as reader:
        compacted = int.from_bytes(dict(reader.rows(Bucket.META)).get(SCHEDULED, b"")[:8], "big")
        last = next((main_revision(from_key(key)) for key, _ in reader.rows(Bucket.KEY, backwards=True)), 1)
    return SnapshotRevisions(max(last, compacted), compacted)  # the latest revision may have no row


class SnapshotInfo(NamedTuple):
    """A snapshot's current revision, compact revision, storage version, and last few changes in revision order."""

    revision: int
    compacted: int
    storage_version: str
    newest_changes: list[Event]


def describe_snapshot(snapshot: Path) -> SnapshotInfo:
    """Read a snapshot file's current revision, compact revision, storage version and last few changes.

    Raises CorruptBboltFile if the file is corrupt, and OSError if the file cannot be read.
    """
    events, size = list[Event](), 0
    with BboltReader(str(snapshot)) as reader:
        version = dict(reader.rows(Bucket.META)).get(STORAGE_VERSION, b"").decode(errors="replace")
        for key, body in islice(reader.rows(Bucket.KEY, backwards=True), NEWEST_CHANGES):
            if body and size < NEWEST_BYTES:
                is_delete, kv = _decode_row(key, body)
                events.insert(0, Event(type=Event.DELETE if is_delete else Event.PUT, kv=kv))
                size += len(body)
    return SnapshotInfo(*read_revision_range(snapshot), version, events)


def key_rows(snapshot: Path) -> Iterator[tuple[bool, KeyValue]]:
    """Yield (is_delete, KeyValue) for every change in a snapshot file, in ascending revision order.

    For a deletion, the KeyValue contains only the key and the revision.

    Raises CorruptBboltFile if the file is corrupt, and OSError if the file cannot be read.
    """
    with BboltReader(str(snapshot)) as reader:
        for key, body in reader.rows(Bucket.KEY):
            if body:
                yield _decode_row(key, body)


def _decode_row(key: bytes, body: bytes) -> tuple[bool, KeyValue]:
    kv, is_delete = KeyValue.FromString(body), len(key) != PUT_BYTES
    if is_delete:
        kv.mod_revision = main_revision(from_key(key))
    return is_delete, kv


def key_at(snapshot: Path, revision: int, key: bytes) -> KeyValue | None:
    """Return the KeyValue that a put at ``revision`` wrote to ``key``, or None if the snapshot has no such put.

    Raises CorruptBboltFile if the file is corrupt, and OSError if the file cannot be read.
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
    """A cluster's database at a past revision, defined by a snapshot and the later changes.

    Call ``rows()`` to read the database.

    Attributes:
        snapshot: The snapshot file to start from. The snapshot may be newer than ``revision``, provided that
            ``revision`` has not been compacted in the snapshot.
        changes: A function that returns the changes after the snapshot, in ascending order.
        revision: The revision to rebuild.
        compacted: The compact revision of the rebuilt database.
        lease_ttls: Lease TTLs in seconds, by lease ID. These TTLs override the TTLs in the snapshot.
        live_leases: A function that takes the snapshot's lease IDs, and returns the IDs of the leases that existed at
            ``revision``.
        omit_compacted: Whether to omit the compacted rows. If false, the first server that starts on the database
            removes those rows.
        bump: The value of --bump-revision, which is added to ``revision``. If the value is nonzero, all earlier
            revisions are marked as compacted, as etcdutl does.
    """

    snapshot: Path
    changes: Callable[[], Iterable[Writes]]
    revision: int
    compacted: int
    lease_ttls: Mapping[int, int] = field(default_factory=dict)
    live_leases: Callable[[Set[int]], Set[int]] = frozenset
    omit_compacted: bool = False
    bump: int = 0
    _bound: dict[bytes, int] = field(default_factory=dict, init=False)
    _retained: bytearray | None = field(default=None, init=False)

    def rows(self, bucket: str) -> Iterator[Row]:
        """Return the rows of one bucket of the rebuilt database, in ascending order.

        The caller must read the ``key`` bucket before the ``lease`` bucket, because the keys determine which leases are
        included.

        Raises CorruptBboltFile if the snapshot file is corrupt, and OSError if the file cannot be read. Any exception
        from reading the changes after the snapshot (``self.changes``) is propagated.
        """
        if bucket == Bucket.KEY:
            marker = [(main_key(self.revision + self.bump), b"")] if self.bump else []
            return chain(chain.from_iterable(self._kept_rows()), marker)
        with BboltReader(str(self.snapshot)) as reader:
            rows = [] if bucket == Bucket.ALARM else list(reader.rows(bucket))  # an alarm would block writes
        if bucket == Bucket.LEASE:
            return self._leases(rows)
        return iter(self._with_compaction(rows) if bucket == Bucket.META else rows)

    def _with_compaction(self, rows: list[Row]) -> list[Row]:
        compacted = self.revision + self.bump if self.bump else self.compacted
        return sorted({**dict(rows), SCHEDULED: main_key(compacted)}.items()) if compacted else rows

    def _find_retained(self) -> bytearray:
        """Return a flag for each row up to the compact revision, which says whether the compaction keeps the row.

        It keeps the latest row of each key, unless that is a tombstone from before the compact revision, as in etcd.
        """
        # A restore with --bump-revision compacts all history before the restored revision.
        compacted = self.revision if self.bump else self.compacted
        begin, stop = main_key(compacted), main_key(min(compacted, self.revision) + 1)
        newest: dict[bytes, int] = {}  # the number of each key's latest row, or 0 if that is not kept
        count = 0
        for row, body in chain.from_iterable(self._rows_before(stop)):
            count += 1
            newest[key_of_body(body)] = count if len(row) == PUT_BYTES or row >= begin else 0
        flags = bytearray(count + 1)
        for number in newest.values():
            flags[number] = True
        return flags[1:]

    def _rows_before(self, stop: bytes) -> Iterator[list[Row]]:
        """Yield batches of the rows of the ``key`` bucket before the row key ``stop``, including compacted rows."""
        with BboltReader(str(self.snapshot)) as reader:
            for rows in chain(in_batches(reader.rows(Bucket.KEY), _BATCH_ROWS), self._later_rows()):
                if rows[-1][0] >= stop:
                    yield rows[: bisect_left(rows, stop, key=itemgetter(0))]
                    return
                yield rows

    def _later_rows(self) -> Iterator[list[Row]]:
        """Convert the changes to rows. The position of an event in its transaction is its sub-revision."""
        for revisions, types, bodies in self.changes():
            rows, current, sub = [], 0, 0
            for revision, is_delete, body in zip(revisions, types, bodies, strict=True):
                current, sub = revision, sub + 1 if revision == current else 0
                row_key = _ROW_KEY.pack(revision, b"_", sub)
                rows.append((row_key + b"t", encode_tombstone(key_of_body(body))) if is_delete else (row_key, body))
            yield rows

    def _kept_rows(self) -> Iterator[list[Row]]:
        """Yield the rows of the ``key`` bucket in batches, and record the lease of each key."""
        if self.omit_compacted and self._retained is None:
            self._retained = self._find_retained()
        self._bound.clear()
        is_kept = chain(self._retained or (), repeat(True))
        for batch in self._rows_before(main_key(self.revision + 1)):
            rows = list(compress(batch, is_kept))
            self._bind([body for _, body in rows])
            yield rows

    def _bind(self, bodies: list[bytes]) -> None:
        leases = integer_column(bodies, KeyValue.LEASE_FIELD_NUMBER)
        if self._bound or any(leases):
            latest = dict(zip(map(key_of_body, bodies), leases, strict=True))
            for key in latest.keys() & self._bound.keys():
                del self._bound[key]
            self._bound.update(filter(itemgetter(1), latest.items()))

    def _leases(self, rows: list[Row]) -> Iterator[Row]:
        """Yield the rows of the rebuilt ``lease`` bucket. ``rows`` are the rows of the snapshot's ``lease`` bucket."""
        known = {lease.id: lease.ttl for lease in (from_record(row, 0) for _, row in rows)}
        living = self.live_leases(known.keys())
        seconds = known | dict(self.lease_ttls)
        # Include a lease that has keys even if ``live_leases`` omits it. Otherwise, the keys would never expire.
        for each in sorted({*living, *self._bound.values()}, key=record_key):
            yield record_key(each), Lease(each, seconds.get(each, FALLBACK_TTL)).to_record()


def snapshot_state(snapshot: Path) -> PastState:
    """Return a PastState that represents a snapshot file at its latest revision, with no later changes.

    Raises CorruptBboltFile if the file is corrupt, and OSError if the file cannot be read.
    """
    return PastState(snapshot, list, *read_revision_range(snapshot))


def save_past_state(state: PastState, target: Path) -> None:
    """Save ``state`` as a new snapshot file. Raises FileExistsError if ``target`` already exists."""
    publish_snapshot(state.rows, target)


def publish_snapshot(rows: Callable[[str], Iterable[Row]], target: Path) -> None:
    """Write a new snapshot file at ``target``. The file appears only when complete, and only its owner can read it.

    ``rows`` is a function that takes a bucket name and returns the bucket's rows. Its exceptions are propagated.

    Raises FileExistsError if ``target`` already exists.
    """
    scratch = target.with_name(f".{target.name}.{os.getpid()}")
    with naming(target):
        check_not_exists(target)
        os.close(os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        try:
            write_snapshot(scratch, rows)
            _sync(scratch)
            _publish(scratch, target)
            sync_directory(target.parent)
        finally:
            scratch.unlink(missing_ok=True)


def _publish(scratch: Path, target: Path) -> None:
    """Make the finished file ``scratch`` available as ``target``.

    Raises FileExistsError if ``target`` exists.
    """
    try:
        os.link(scratch, target)
    except FileExistsError:
        raise
    except OSError:  # Some file systems, such as SMB and exFAT, have no hard links.
        os.close(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        try:
            os.replace(scratch, target)
        except OSError:
            target.unlink()
            raise


def check_not_exists(target: Path) -> None:
    """Raise FileExistsError if ``target`` exists."""
    if os.path.lexists(target):
        raise FileExistsError(EEXIST, f"{os.strerror(EEXIST)}; choose another output file", str(target))


def _sync(path: Path) -> None:
    with open(path, "rb") as file:
        os.fsync(file.fileno())
