"""Creates the data directory of a mirror.

A mirror is a member that replicates another cluster (the source) during ``pyetcd migrate``. The mirror's initial data
is either a snapshot of the source, or keys that were read from the source.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path

from pyetcd.operations.config.config import Config
from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.server.datadir.classify import classify_directory
from pyetcd.server.datadir.restore import RestoreOptions, restore
from pyetcd.state.auth.records import ENABLED_KEY, REVISION_KEY
from pyetcd.state.lease.lease import Lease, from_record, record_key
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import FINISHED, SCHEDULED
from pyetcd.state.mvcc.revision import TOMBSTONE, from_key, main_key, pack, to_key
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.storage.bbolt.snapshot_file import write_snapshot

RECENT_CHANGES = 8  # the number of recent changes that identify this history
MAX_SCANNED_ROWS = 10_000  # the maximum number of rows to search for those changes


@dataclass(frozen=True, slots=True)
class MirrorBuilder:
    """Creates the data directory of a mirror, which is a member that replicates another cluster.

    The initial data is a snapshot or a list of keys. Like any new member, the mirror gets its identity from its
    configuration, ``config``.
    """

    config: Config

    def has_member(self, data_dir: Path) -> bool:
        return classify_directory(str(data_dir)).has_member

    def from_snapshot(self, snapshot: Path, data_dir: Path) -> dict[bytes, int]:
        """Create a data directory from a snapshot.

        Return the snapshot's most recently written keys, mapped to their mod revisions.

        If the restore fails, it leaves no files behind.

        Raises:
            RestoreError: If ``data_dir`` is in use or not empty, or the snapshot has no checksum.
            CorruptBboltFile: If the snapshot is corrupt.
            ConfigError: If --initial-cluster is invalid or does not match this member's name and peer URLs.
            DiskFailure: If the new database or WAL cannot be written.
            OSError: If any other file cannot be read or written.
        """
        config = self.config
        restore(
            RestoreOptions(
                snapshot=str(snapshot),
                data_dir=str(data_dir),
                wal_dir="",
                name=config.name,
                initial_cluster=config.initial_cluster,
                initial_cluster_token=config.initial_cluster_token,
                initial_advertise_peer_urls=config.initial_advertise_peer_urls,
            )
        )
        return latest_changes(snapshot)

    @staticmethod
    def read_auth(snapshot: Path) -> mirror.MirroredAuth:
        """Return the users and roles in a snapshot, password hashes included."""
        with BboltReader(str(snapshot)) as reader:
            switch = dict(reader.rows(Bucket.AUTH))
            return mirror.MirroredAuth(
                enabled=switch.get(ENABLED_KEY) == b"\x01",
                revision=int.from_bytes(switch.get(REVISION_KEY, b""), "big"),
                users=[authpb.User.FromString(row) for _, row in reader.rows(Bucket.AUTH_USERS)],
                roles=[authpb.Role.FromString(row) for _, row in reader.rows(Bucket.AUTH_ROLES)],
            )

    def from_keys(
        self,
        rows: Callable[[], Iterator[tuple[int, int, bytes]]],
        revision: int,
        leases: Mapping[int, int],
        data_dir: Path,
    ) -> dict[bytes, int]:
        """Create a data directory from keys and leases that were read from the source cluster.

        The return value and the exceptions are the same as for ``from_snapshot``.

        Args:
            rows: A function that returns a new iterator over the keys. Each item is ``(main revision, sub-revision,
                encoded KeyValue)``, and the items are in ascending order.
            revision: The compact revision of the new database.
            leases: The granted TTL of each lease in seconds, by lease ID.
            data_dir: The directory to create.
        """
        snapshot = data_dir.with_suffix(".db")
        try:
            write_snapshot(snapshot, partial(_buckets, rows, revision, leases))
            return self.from_snapshot(snapshot, data_dir)
        finally:
            snapshot.unlink(missing_ok=True)


class SnapshotInspector:
    """Reads the snapshots that a move to a remote cluster downloads."""

    read_auth = staticmethod(MirrorBuilder.read_auth)

    def read_contents(self, snapshot: Path) -> tuple[int, dict[bytes, int], dict[int, int]]:
        """Return the revision of a cluster that is restored from the snapshot, its latest puts, and its lease TTLs."""
        with BboltReader(str(snapshot)) as reader:
            rows = list(islice(reader.rows(Bucket.KEY, backwards=True), RECENT_CHANGES))
            # A compaction can remove the last revision, if that revision has only deletions.
            ends = [key for key, _ in rows] + [value for name, value in reader.rows(Bucket.META) if name == SCHEDULED]
            puts = [kvpb.KeyValue.FromString(body) for key, body in rows if not from_key(key) & TOMBSTONE]
            leases = {each.id: each.ttl for each in (from_record(row, 0) for _, row in reader.rows(Bucket.LEASE))}
            revision = max([1, *(int.from_bytes(each[:8], "big") for each in ends)])
        return (
            revision,
            latest_changes(snapshot) or {kv.key: kv.mod_revision for kv in reversed(puts) if kv.key},
            leases,
        )


def latest_changes(snapshot: Path) -> dict[bytes, int]:
    """Return the most recently written keys of a snapshot, each mapped to its mod revision, oldest first.

    These keys serve as a fingerprint of the cluster's history. The result has at most RECENT_CHANGES keys. It omits
    deleted keys, keys that have a lease, and the row without a key that --bump-revision adds.
    """
    found: dict[bytes, int] = {}
    changed: set[bytes] = set()
    with BboltReader(str(snapshot)) as reader:
        for key, body in islice(reader.rows(Bucket.KEY, backwards=True), MAX_SCANNED_ROWS):
            kv = kvpb.KeyValue.FromString(body)
            if kv.key and not (from_key(key) & TOMBSTONE or kv.lease or kv.key in changed):
                found[kv.key] = kv.mod_revision
            changed.add(kv.key)
            if len(found) == RECENT_CHANGES:
                break
    return dict(reversed(found.items()))


def _buckets(
    rows: Callable[[], Iterator[tuple[int, int, bytes]]], revision: int, leases: Mapping[int, int], bucket: str
) -> Iterator[Row]:
    """Yield the rows of one bucket for a new database that contains only keys and leases.

    Args:
        rows: A function that returns the keys as ``(main revision, sub-revision, encoded KeyValue)`` tuples, in
            ascending order.
        revision: The compact revision of the new database.
        leases: The granted TTL of each lease in seconds, by lease ID.
        bucket: The name of the bucket.
    """
    if bucket == Bucket.KEY:
        yield from ((to_key(pack(main, sub)), body) for main, sub, body in rows())
    elif bucket == Bucket.META:
        yield from ((FINISHED, main_key(revision)), (SCHEDULED, main_key(revision)))
    elif bucket == Bucket.LEASE:
        yield from sorted((record_key(each), Lease(each, ttl).to_record()) for each, ttl in leases.items())
    elif bucket == Bucket.AUTH:
        yield REVISION_KEY, (1).to_bytes(8, "big")
